{{- $name := include "quorate.name" . }}
{{- $domain := include "quorate.domain" . }}
{{- $backup := .Values.backup }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "quorate.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ $name }}-members
  # No member is ready without a quorum. With this policy, an update also replaces a pod while another is not ready.
  podManagementPolicy: Parallel
  {{- if eq .Values.updateStrategy "OnDelete" }}
  updateStrategy: { type: OnDelete }
  {{- else }}
  # These are the defaults. Server-side apply removes only fields that it has set, and OnDelete allows no partition.
  updateStrategy: { type: RollingUpdate, rollingUpdate: { partition: 0 } }
  {{- end }}
  # Lets clients find a restarted member before the next one restarts.
  minReadySeconds: 10
  selector:
    matchLabels: {{- include "quorate.selector" . | nindent 6 }}
  template:
    {{- include "quorate.pod" (dict "root" . "selector" (include "quorate.selector" .) "affinity" .Values.affinity) | nindent 4 }}
      serviceAccountName: {{ .Values.serviceAccountName | default $name | quote }}
      automountServiceAccountToken: true
      containers:
        - name: quorate
          {{- include "quorate.container" . | nindent 10 }}
          resources: {{ toJson .Values.resources }}
          args:
            - serve
            - --name=$(POD_NAME)
            - --data-dir=/var/lib/quorate/data
            - --shared-ca-dir=/etc/quorate/shared
            - --pki-dir=/run/quorate/pki
            - --advertise-host=$(POD_NAME).{{ $domain }}
            - --tls-san={{ $name }},{{ $name }}.{{ .Release.Namespace }},{{ $name }}.{{ .Release.Namespace }}.svc,{{ $name }}.{{ .Release.Namespace }}.svc.cluster.local{{ range .Values.tls.extraHosts }},{{ . }}{{ end }}
            - --listen-metrics-urls=http://0.0.0.0:2381
            # DNS lags behind the address of a recreated pod. Peers still need a certificate of the peer CA.
            - --peer-skip-client-san-verification
            # A pod has no storage that outlives its volume. Its credential is the CAs.
            - --rejoin-file=none
            - --kubernetes-statefulset={{ $name }}
            {{- if or $backup.location $backup.existingClaim }}
            - {{ printf "--backup-location=%s" ($backup.location | default "/backups") | quote }}
            {{- end }}
            {{- with $backup.interval }}
            - --backup-interval={{ . }}
            {{- end }}
            {{- with $backup.maxBackups }}
            - --max-backups={{ int . }}
            {{- end }}
            {{- if .Values.console.enabled }}
            - --console
            {{- end }}
            {{- range .Values.extraArgs }}
            - {{ quote . }}
            {{- end }}
          env:
            - name: POD_NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            # Client commands in `kubectl exec` authenticate as root.
            - { name: QUORATECTL_PKI_DIR, value: /run/quorate/pki }
            {{- range .Values.extraEnv }}
            - {{ toJson . }}
            {{- end }}
          envFrom:
            - configMapRef: { name: {{ $name }}-members }
            {{- with $backup.credentialsSecret }}
            - secretRef: { name: {{ quote . }} }
            {{- end }}
          ports:
            - { name: client, containerPort: 2379 }
            - { name: peer, containerPort: 2380 }
            - { name: metrics, containerPort: 2381 }
          # A member responds once it has opened its data, even without a quorum. It has 30 minutes, which covers a restore.
          startupProbe:
            httpGet: { path: /livez, port: metrics }
            periodSeconds: 2
            failureThreshold: 900
          livenessProbe:
            httpGet: { path: /livez, port: metrics }
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /readyz, port: metrics }
            periodSeconds: 5
            timeoutSeconds: 10
          volumeMounts:
            - { name: data, mountPath: /var/lib/quorate }
            - { name: ca, mountPath: /etc/quorate/shared/ca, readOnly: true }
            - { name: run, mountPath: /run/quorate }
            - { name: tmp, mountPath: /tmp }
            {{- if $backup.existingClaim }}
            - { name: backups, mountPath: /backups }
            {{- end }}
            {{- range .Values.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
      volumes:
        {{- include "quorate.caVolume" . | nindent 8 }}
        # In memory, so that no disk or volume snapshot has the keys.
        - { name: run, emptyDir: { medium: Memory, sizeLimit: 8Mi } }
        - { name: tmp, emptyDir: {} }
        {{- with $backup.existingClaim }}
        - { name: backups, persistentVolumeClaim: { claimName: {{ quote . }} } }
        {{- end }}
        {{- range .Values.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
  # Kubernetes never deletes these claims. A retention policy for scaling would also apply to a scale to zero.
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: {{ quote .Values.storage.size }} }
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
