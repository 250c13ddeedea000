{{- $name := include "quorate.name" . }}
{{- if gt (int (include "quorate.currentReplicas" .)) (int .Values.replicas) }}
# Removes the surplus members while their pods still run, so that the quorum shrinks with the cluster.
# If that fails, the upgrade stops before it has changed the StatefulSet.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-scale-down
  labels: {{- include "quorate.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 3
  activeDeadlineSeconds: 240
  template:
    metadata:
      labels: {{ merge (include "quorate.labels" . | fromYaml) .Values.podLabels | toJson }}
    spec:
      {{- include "quorate.pod" . | nindent 6 }}
      restartPolicy: Never
      containers:
        - name: quorate
          {{- include "quorate.container" . | nindent 10 }}
          command:
            - sh
            - -ec
            - |
              quorate cert issue root --pki-dir=/etc/quorate/shared --ttl=10m --out=/run/quorate
              for ordinal in $(seq 6 -1 {{ .Values.replicas }}); do
                members=$(quorate member list)
                for id in $(echo "$members" | grep -F "//{{ $name }}-$ordinal." | cut -d, -f1); do
                  quorate member remove "$id"
                done
              done
              quorate member resize {{ .Values.replicas }}
          env:
            - { name: QUORATECTL_ENDPOINTS, value: "https://{{ $name }}-0.{{ include "quorate.domain" . }}:2379" }
            - { name: QUORATECTL_CACERT, value: /run/quorate/ca.pem }
            - { name: QUORATECTL_CERT, value: /run/quorate/cert.pem }
            - { name: QUORATECTL_KEY, value: /run/quorate/key.pem }
          volumeMounts:
            - { name: ca, mountPath: /etc/quorate/shared/ca, readOnly: true }
            - { name: run, mountPath: /run/quorate }
      volumes:
        {{- include "quorate.caVolume" . | nindent 8 }}
        - { name: run, emptyDir: { medium: Memory, sizeLimit: 8Mi } }
{{- end }}
