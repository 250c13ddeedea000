{{- if .Values.restore.from }}
{{- $name := include "quorate.name" . }}
# The StatefulSet later uses this claim for its first pod, and the other pods join that one.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: data-{{ $name }}-0
  labels: {{- include "quorate.selector" . | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
spec: {{- include "quorate.claimSpec" . | nindent 2 }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-restore
  labels: {{- include "quorate.labels" . | nindent 4 }}
spec:
  backoffLimit: 0
  template:
    metadata:
      labels: {{ merge (include "quorate.labels" . | fromYaml) .Values.podLabels | toJson }}
    spec:
      {{- include "quorate.pod" . | nindent 6 }}
      restartPolicy: Never
      containers:
        - name: quorate
          {{- include "quorate.container" . | nindent 10 }}
          args:
            - snapshot
            - restore
            - {{ quote .Values.restore.from }}
            - --data-dir=/var/lib/quorate/data
            - --name={{ $name }}-0
            - --initial-advertise-peer-urls=https://{{ $name }}-0.{{ include "quorate.domain" . }}:2380
            # The new pods listen at the old members' URLs while they wait to join. The old members have no volumes.
            - --skip-old-cluster-check
          # Selects the instructions that the command prints.
          env: [{ name: QUORATE_SHARED_CA_DIR, value: /etc/quorate/shared }]
          {{- with .Values.backup.credentialsSecret }}
          envFrom: [{ secretRef: { name: {{ quote . }} } }]
          {{- end }}
          volumeMounts:
            - { name: data, mountPath: /var/lib/quorate }
            - { name: tmp, mountPath: /tmp }
            {{- if .Values.backup.existingClaim }}
            - { name: backups, mountPath: /backups, readOnly: true }
            {{- end }}
      volumes:
        - { name: data, persistentVolumeClaim: { claimName: data-{{ $name }}-0 } }
        - { name: tmp, emptyDir: {} }
        {{- with .Values.backup.existingClaim }}
        - { name: backups, persistentVolumeClaim: { claimName: {{ quote . }} } }
        {{- end }}
{{- end }}
