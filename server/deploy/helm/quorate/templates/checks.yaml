{{- /* Rejects values that have no effect, and changes that could split the cluster. Renders nothing. */}}
{{- $name := include "quorate.name" . }}
{{- $backup := .Values.backup }}
{{- $monitoring := .Values.monitoring }}
{{- $replicas := int .Values.replicas }}
{{- $current := int (include "quorate.currentReplicas" .) }}

{{- if and $backup.location $backup.existingClaim }}
  {{- fail "failed to select the backup location: both backup.location and backup.existingClaim are set; remove one" }}
{{- end }}
{{- if and $backup.credentialsSecret (not $backup.location) (not (hasPrefix "s3:" .Values.restore.from)) }}
  {{- fail "failed to configure backups: backup.credentialsSecret has no effect without an S3 location; set backup.location" }}
{{- end }}
{{- if and (or $backup.interval $backup.maxBackups) (not $backup.location) (not $backup.existingClaim) }}
  {{- fail "failed to configure backups: they have a schedule but no location; set backup.location or backup.existingClaim" }}
{{- end }}
{{- if and $monitoring.labels (not (or $monitoring.podMonitor $monitoring.rules $monitoring.dashboard)) }}
  {{- fail "failed to configure monitoring: monitoring.labels has no effect; enable monitoring.podMonitor" }}
{{- end }}
{{- range .Values.extraArgs }}
  {{- if regexMatch "^--?(name|data-dir|wal-dir|join|initial-[a-z-]+|(shared-ca|pki)-dir|tls-san)(=|$)" . }}
    {{- fail (printf "failed to use %s: the chart sets or depends on this flag; remove it from extraArgs" .) }}
  {{- end }}
{{- end }}
{{- $isForced := include "quorate.isForced" . }}
{{- if and $isForced (gt (max $replicas $current) 1) }}
  {{- fail "failed to use --force-new-cluster: every pod would become a cluster of its own; see \"Losing the quorum\" in docs/operations/kubernetes.md" }}
{{- end }}
{{- if and (gt $current $replicas) (not .Values.restore.from) }}
  {{- $hash := lookup "apps/v1" "StatefulSet" .Release.Namespace $name | dig "metadata" "annotations" "quorate/values-hash" "" }}
  {{- if ne $hash (include "quorate.valuesHash" .) }}
    {{- fail "failed to scale down: other values or the chart have changed too, and a rollback cannot bring removed members back; change only replicas" }}
  {{- end }}
{{- end }}

{{- if .Values.restore.from }}
  {{- if $current }}
    {{- fail "failed to restore: the release has running members; remove restore.from, or uninstall the release and delete its volume claims" }}
  {{- end }}
  {{- if and (hasPrefix "/" .Values.restore.from) (not $backup.existingClaim) }}
    {{- fail "failed to restore: restore.from is a path, but no volume is mounted there; set backup.existingClaim" }}
  {{- end }}
{{- else }}
  {{- /* Otherwise the members would create an empty cluster. */}}
  {{- with lookup "batch/v1" "Job" .Release.Namespace (printf "%s-restore" $name) }}
    {{- if not (dig "status" "succeeded" 0 .) }}
      {{- fail (printf "failed to start the members: the restore has not succeeded; see `kubectl logs job/%s`" .metadata.name) }}
    {{- end }}
  {{- end }}
{{- end }}

{{- /* The volumes of an earlier release, or of one that was scaled to zero. */}}
{{- $hasCas := or .Values.tls.existingSecret (lookup "v1" "Secret" .Release.Namespace (include "quorate.caSecret" .)) }}
{{- range $ordinal := until 7 }}
  {{- $claim := printf "data-%s-%d" $name $ordinal }}
  {{- if lookup "v1" "PersistentVolumeClaim" $.Release.Namespace $claim }}
    {{- if and (or $.Values.restore.from $isForced) (gt $ordinal 0) }}
      {{- fail (printf "failed to replace the cluster: the claim %s would start the old cluster again; delete it" $claim) }}
    {{- else if and (not $current) (ge $ordinal $replicas) }}
      {{- fail (printf "failed to set replicas to %d: the claim %s may belong to a larger cluster; set its earlier size, or delete the claim if its member was removed" $replicas $claim) }}
    {{- else if not $hasCas }}
      {{- fail (printf "failed to find the Secret %s: the members and clients of %s would reject new CAs; set tls.existingSecret, or delete the claims" (include "quorate.caSecret" $) $claim) }}
    {{- end }}
  {{- end }}
{{- end }}
