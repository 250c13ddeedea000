{{- /* A dependency's name always includes the chart's name, which is its alias if it has one. */ -}}
{{- define "quorate.name" -}}
{{- $chart := .Values.nameOverride | default (kebabcase .Chart.Name) -}}
{{- $isShort := and (contains $chart .Release.Name) (not (contains "/charts/" .Template.BasePath)) -}}
{{- $name := .Values.fullnameOverride | default (ternary .Release.Name (printf "%s-%s" .Release.Name $chart) $isShort) -}}
{{- /* Kubernetes adds up to 11 characters to the name of a StatefulSet in a label of at most 63. */ -}}
{{- if not (regexMatch "^[a-z]([-a-z0-9]{0,50}[a-z0-9])?$" $name) -}}
{{- fail (printf "failed to use the name %s: it must be a DNS label of at most 52 characters that starts with a letter; set fullnameOverride" $name) -}}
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

{{- /*
The labels of what must outlive the release: the CAs, and the claims, which inherit the members' selector. They leave out
app.kubernetes.io/instance, by which deployment tools find the objects to prune.
*/ -}}
{{- define "quorate.clusterLabels" -}}
app.kubernetes.io/name: quorate
quorate/cluster: {{ include "quorate.name" . | quote }}
{{- end -}}

{{- define "quorate.labels" -}}
{{ include "quorate.clusterLabels" . }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{- define "quorate.selector" -}}
{{ include "quorate.clusterLabels" . }}
app.kubernetes.io/component: member
{{- end -}}

{{- define "quorate.discoverySelector" -}}
{{ include "quorate.clusterLabels" . }}
app.kubernetes.io/component: discovery
{{- end -}}

{{- define "quorate.hasDiscovery" -}}
{{ if or .Values.dns.enabled .Values.xds.enabled }}true{{ end }}
{{- end -}}

{{- /* The number of replicas before this upgrade. It is 0 if there is no StatefulSet, or Helm has no cluster access. */ -}}
{{- define "quorate.currentReplicas" -}}
{{ lookup "apps/v1" "StatefulSet" .Release.Namespace (include "quorate.name" .) | dig "spec" "replicas" 0 }}
{{- end -}}

{{- /* The start of a pod template, up to the middle of its spec. Takes the root context, a selector and an affinity. */ -}}
{{- define "quorate.pod" -}}
{{- $values := .root.Values -}}
{{- $selector := fromYaml .selector -}}
metadata:
  labels: {{ merge (include "quorate.labels" .root | fromYaml) $selector $values.podLabels | toJson }}
  annotations: {{ toJson $values.podAnnotations }}
spec:
  {{- /* Otherwise the Services set QUORATE_* variables, which look like settings. */}}
  enableServiceLinks: false
  securityContext: {{ toJson $values.podSecurityContext }}
  {{- range $key := list "priorityClassName" "nodeSelector" "tolerations" }}
  {{- with get $values $key }}
  {{ $key }}: {{ toJson . }}
  {{- end }}
  {{- end }}
  {{- with .affinity }}
  affinity: {{ toJson . }}
  {{- end }}
  {{- with $values.topologySpreadConstraints }}
  topologySpreadConstraints:
    {{- range . }}
    - {{ set (deepCopy .) "labelSelector" (.labelSelector | default (dict "matchLabels" $selector)) | toJson }}
    {{- end }}
  {{- end }}
  {{- with $values.image.pullSecrets }}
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

{{- /* The fields of a Service's spec that its values set. */ -}}
{{- define "quorate.serviceSpec" -}}
type: {{ .type }}
{{- range $key := list "clusterIP" "ipFamilyPolicy" "loadBalancerSourceRanges" }}
{{- with get $ $key }}
{{ $key }}: {{ toJson . }}
{{- end }}
{{- end }}
{{- end -}}

{{- /* Takes the root context, a name and a selector. */ -}}
{{- define "quorate.disruptionBudget" -}}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .name }}
  labels: {{- include "quorate.labels" .root | nindent 4 }}
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: {{ .root.Values.podDisruptionBudget.unhealthyPodEvictionPolicy }}
  selector:
    matchLabels: {{- .selector | nindent 6 }}
{{- end -}}
