{{- if .Values.networkPolicy.enabled }}
{{- $name := include "quorate.name" . }}
{{- $policy := .Values.networkPolicy }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}
  labels: {{- include "quorate.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "quorate.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  # An empty `from` admits every source.
  ingress:
    - ports: [{ port: peer }]
      from: [{ podSelector: { matchLabels: {{ include "quorate.selector" . | fromYaml | toJson }} } }]
    - ports: [{ port: client }]
      from: [{ podSelector: { matchLabels: {{ include "quorate.clusterLabels" . | fromYaml | toJson }} } }]
    - ports: [{ port: client }]
      {{- with $policy.clientFrom }}
      from: {{ toJson . }}
      {{- end }}
    - ports: [{ port: metrics }]
      {{- with $policy.metricsFrom }}
      from: {{ toJson . }}
      {{- end }}
{{- if include "quorate.hasDiscovery" . }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}-discovery
  labels: {{- include "quorate.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "quorate.discoverySelector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports: [{ port: dns, protocol: UDP }, { port: dns-tcp }, { port: xds }]
      {{- with $policy.discoveryFrom }}
      from: {{ toJson . }}
      {{- end }}
    - ports: [{ port: http }]
      from: [{ podSelector: { matchLabels: {{ include "quorate.discoverySelector" . | fromYaml | toJson }} } }]
    - ports: [{ port: http }]
      {{- with $policy.metricsFrom }}
      from: {{ toJson . }}
      {{- end }}
{{- end }}
{{- end }}
