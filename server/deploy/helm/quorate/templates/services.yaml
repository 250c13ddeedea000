{{- $name := include "quorate.name" . }}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{- include "quorate.labels" . | nindent 4 }}
  annotations: {{ toJson .Values.service.annotations }}
spec:
  {{- include "quorate.serviceSpec" .Values.service | nindent 2 }}
  selector: {{- include "quorate.selector" . | nindent 4 }}
  ports:
    - { name: client, port: {{ .Values.service.port }}, targetPort: client, appProtocol: tls }
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-members
  labels: {{- include "quorate.labels" . | nindent 4 }}
spec:
  clusterIP: None
  # Members must reach each other to become ready.
  publishNotReadyAddresses: true
  selector: {{- include "quorate.selector" . | nindent 4 }}
  ports:
    - { name: client, port: 2379, targetPort: client, appProtocol: tls }
    - { name: peer, port: 2380, targetPort: peer, appProtocol: tls }
---
{{ include "quorate.disruptionBudget" (dict "root" . "name" $name "selector" (include "quorate.selector" .)) }}
