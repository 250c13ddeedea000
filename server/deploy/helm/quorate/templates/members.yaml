{{- $name := include "quorate.name" . }}
{{- $initial := list }}
{{- $join := list }}
{{- range until (int .Values.replicas) }}
{{- $url := printf "https://%s-%d.%s:2380" $name . (include "quorate.domain" $) }}
{{- $join = append $join $url }}
{{- $initial = append $initial (printf "%s-%d=%s" $name . $url) }}
{{- end }}
# The settings that matter only to a pod with an empty volume. They are not in the pod template, so changing them restarts
# no pod. Such a pod bootstraps or restores only if all others confirm that they have never seen it. Otherwise it joins.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-members
  labels: {{- include "quorate.labels" . | nindent 4 }}
data:
  QUORATE_INITIAL_CLUSTER: {{ join "," $initial }}
  # Keeps pods that have started with different lists from confirming each other.
  QUORATE_INITIAL_CLUSTER_TOKEN: {{ $name }}-{{ .Values.replicas }}
  QUORATE_INITIAL_CLUSTER_STATE: {{ if .Values.restore.from }}existing{{ else }}new{{ end }}
  QUORATE_INITIAL_SNAPSHOT: {{ quote .Values.restore.from }}
  QUORATE_JOIN: {{ ternary (join "," $join) "" (gt (len $join) 1) | quote }}
