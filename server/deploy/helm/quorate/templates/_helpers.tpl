{{- define "quorate.name" -}}
{{- $name := ternary .Release.Name (printf "%s-quorate" .Release.Name) (contains "quorate" .Release.Name) -}}
{{- /* Kubernetes adds up to 11 characters to the name of a StatefulSet in a label of at most 63. */ -}}
{{- if not (regexMatch "^[a-z][-a-z0-9]{0,51}$" $name) -}}
{{- fail (printf "failed to use the name %s: it must be a DNS label of at most 52 characters that starts with a letter; choose another release name" $name) -}}
{{- end -}}
{{- $name -}}
{{- end -}}

{{- /* The domain of the members' host names. It leaves out the cluster domain, which the pods' search path supplies. */ -}}
{{- define "quorate.domain" -}}
{{ include "quorate.name" . }}-members.{{ .Release.Namespace }}.svc
{{- end -}}

{{- define "quorate.caSecret" -}}
{{ .Values.tls.existingSecret | default (printf "%s-ca" (include "quorate.name" .)) }}
{{- end -}}

{{- define "quorate.labels" -}}
app.kubernetes.io/name: quorate
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{- /* Selects the members, but not the pods of Jobs. */ -}}
{{- define "quorate.selector" -}}
{{ include "quorate.labels" . }}
app.kubernetes.io/component: member
{{- end -}}

{{- /* The number of replicas before this upgrade. It is 0 if there is no StatefulSet, or Helm has no cluster access. */ -}}
{{- define "quorate.currentReplicas" -}}
{{ lookup "apps/v1" "StatefulSet" .Release.Namespace (include "quorate.name" .) | dig "spec" "replicas" 0 }}
{{- end -}}

{{- /* Identifies everything but the number of replicas. */ -}}
{{- define "quorate.valuesHash" -}}
{{ list .Chart.Version (omit .Values "replicas") | toJson | sha256sum }}
{{- end -}}

{{- define "quorate.isForced" -}}
{{ if contains "-force-new-cluster" (join " " .Values.extraArgs) }}true{{ end }}
{{- end -}}

{{- /* What the members and the Jobs have in common, first for the pod and then for the container. */ -}}
{{- define "quorate.pod" -}}
automountServiceAccountToken: false
{{- /* Otherwise the Services set QUORATE_* variables, which look like settings. */}}
enableServiceLinks: false
securityContext: {{ toJson .Values.podSecurityContext }}
{{- range $key := list "serviceAccountName" "priorityClassName" "nodeSelector" "tolerations" "affinity" }}
{{- with get $.Values $key }}
{{ $key }}: {{ toJson . }}
{{- end }}
{{- end }}
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
{{- end -}}

{{- define "quorate.container" -}}
{{- $repository := required "failed to select the image: image.repository is not set; build server/deploy/Dockerfile, push the image, and set its name" .Values.image.repository -}}
image: "{{ $repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
imagePullPolicy: {{ .Values.image.pullPolicy }}
resources: {{ toJson .Values.resources }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
{{- end -}}

{{- define "quorate.caVolume" -}}
- name: ca
  secret: { secretName: {{ include "quorate.caSecret" . | quote }}, defaultMode: 288 } # 0440
{{- end -}}

{{- define "quorate.claimSpec" -}}
accessModes: [ReadWriteOnce]
resources:
  requests: { storage: {{ quote .Values.storage.size }} }
{{- with .Values.storage.className }}
storageClassName: {{ quote . }}
{{- end }}
{{- end -}}
