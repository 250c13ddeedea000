{{- /* Rejects values that have no effect, and reports early what Helm can see of a harmful change. Renders nothing. */}}
{{- $name := include "quorate.name" . }}
{{- $backup := .Values.backup }}
{{- $monitoring := .Values.monitoring }}
{{- $replicas := int .Values.replicas }}
{{- $current := int (include "quorate.currentReplicas" .) }}

{{- if not .Values.enabled }}
  {{- fail (printf "failed to disable the chart: enabled takes effect only in a parent chart; add `condition: %s.enabled` to the dependency" .Chart.Name) }}
{{- end }}
{{- if and $backup.location $backup.existingClaim }}
  {{- fail "failed to select the backup location: both backup.location and backup.existingClaim are set; remove one" }}
{{- end }}
{{- if and $backup.credentialsSecret (not (hasPrefix "s3:" $backup.location)) (not (hasPrefix "s3:" .Values.restore.from)) }}
  {{- fail "failed to configure backups: backup.credentialsSecret has no effect without an S3 location; set backup.location" }}
{{- end }}
{{- if and (or $backup.interval $backup.maxBackups) (eq $backup.location "none") }}
  {{- fail "failed to configure backups: they have a schedule, but backup.location is none; remove one" }}
{{- end }}
{{- if and $monitoring.labels (not (or $monitoring.podMonitor $monitoring.rules $monitoring.dashboard)) }}
  {{- fail "failed to configure monitoring: monitoring.labels has no effect; enable monitoring.podMonitor" }}
{{- end }}
{{- if and (not (include "quorate.hasDiscovery" .)) (or .Values.discovery.extraArgs .Values.networkPolicy.discoveryFrom) }}
  {{- fail "failed to configure discovery: it is not served; set dns.enabled or xds.enabled" }}
{{- end }}
{{- with .Values.networkPolicy }}
  {{- if and (not .enabled) (or .clientFrom .discoveryFrom .metricsFrom) }}
    {{- fail "failed to restrict the network: its sources have no effect; set networkPolicy.enabled" }}
  {{- end }}
{{- end }}

{{- /* A flag can also be set by a variable. */}}
{{- $flags := dict }}
{{- range .Values.extraArgs }}
  {{- $_ := set $flags . (regexReplaceAll "^--?([^=]*).*" . "${1}") }}
{{- end }}
{{- range .Values.extraEnv }}
  {{- if regexMatch "^(QUORATE|ETCD)_" .name }}
    {{- $_ := set $flags .name (regexReplaceAll "^[A-Z]+_" .name "" | lower | replace "_" "-") }}
  {{- end }}
{{- end }}
{{- range $setting, $flag := $flags }}
  {{- if regexMatch "^(name|data-dir|wal-dir|join|initial-[a-z-]+|(shared-ca|pki)-dir|tls-san|kubernetes-statefulset)$" $flag }}
    {{- fail (printf "failed to use %s: the chart sets or depends on this flag; remove it" $setting) }}
  {{- else if eq $flag "force-new-cluster" }}
    {{- fail (printf "failed to use %s: every pod would become a cluster of its own; see \"Losing the quorum\" in docs/operations/kubernetes.md" $setting) }}
  {{- end }}
{{- end }}

{{- if and (hasPrefix "/" .Values.restore.from) (not $backup.existingClaim) }}
  {{- fail "failed to restore: restore.from is a path, but no volume is mounted there; set backup.existingClaim" }}
{{- end }}

{{- /* The volumes of an earlier release, or of one that was scaled to zero. */}}
{{- $hasCas := or .Values.tls.existingSecret (lookup "v1" "Secret" .Release.Namespace (include "quorate.caSecret" .)) }}
{{- range $ordinal := until 7 }}
  {{- $claim := printf "data-%s-%d" $name $ordinal }}
  {{- if lookup "v1" "PersistentVolumeClaim" $.Release.Namespace $claim }}
    {{- if and (not $current) (ge $ordinal $replicas) }}
      {{- fail (printf "failed to set replicas to %d: the claim %s may belong to a larger cluster; set its earlier size, or delete the claim if its member was removed" $replicas $claim) }}
    {{- else if not $hasCas }}
      {{- fail (printf "failed to find the Secret %s: the members and clients of %s would reject new CAs; set tls.existingSecret, or delete the claims" (include "quorate.caSecret" $) $claim) }}
    {{- end }}
  {{- end }}
{{- end }}

{{- /*
The controller replaces Parallel pods from the highest ordinal down, and waits only for those that it has replaced. So it
restarts a ready pod while lower ones are down. A cluster without a quorum has none to lose, and the upgrade may repair it.
*/}}
{{- if ne .Values.updateStrategy "OnDelete" }}
  {{- $tolerated := div (sub $current 1) 2 }}
  {{- $down := list }}
  {{- $critical := "" }}
  {{- range $ordinal := until $current }}
    {{- $podName := printf "%s-%d" $name $ordinal }}
    {{- $pod := lookup "v1" "Pod" $.Release.Namespace $podName }}
    {{- $isReady := false }}
    {{- range dig "status" "conditions" list $pod }}
      {{- if and (eq .type "Ready") (eq .status "True") }}
        {{- $isReady = not $pod.metadata.deletionTimestamp }}
      {{- end }}
    {{- end }}
    {{- if not $isReady }}
      {{- $down = append $down $podName }}
    {{- else if and $down (eq (len $down) $tolerated) }}
      {{- $critical = $podName }}
    {{- end }}
  {{- end }}
  {{- if and $critical (le (len $down) $tolerated) }}
    {{- fail (printf "failed to upgrade: restarting %s would lose the quorum (not ready: %s); wait until the pods are ready, or set updateStrategy=OnDelete and delete those that are not" $critical (join ", " $down)) }}
  {{- end }}
{{- end }}
