{{- $name := include "quorate.name" . }}
{{- $domain := include "quorate.domain" . }}
{{- $backup := .Values.backup }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "quorate.labels" . | nindent 4 }}
  annotations:
    quorate/values-hash: {{ include "quorate.valuesHash" . | quote }}
spec:
  replicas: {{ if .Values.restore.from }}0{{ else }}{{ .Values.replicas }}{{ end }}
  serviceName: {{ $name }}-members
  # No member is ready without a quorum.
  podManagementPolicy: Parallel
  # Lets clients find a restarted member before the next one restarts.
  minReadySeconds: 10
  selector:
    matchLabels: {{- include "quorate.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{ merge (include "quorate.selector" . | fromYaml) .Values.podLabels | toJson }}
      annotations: {{ toJson .Values.podAnnotations }}
    spec:
      {{- include "quorate.pod" . | nindent 6 }}
      topologySpreadConstraints:
        {{- range list "kubernetes.io/hostname" "topology.kubernetes.io/zone" }}
        - maxSkew: 1
          topologyKey: {{ . }}
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "quorate.selector" $ | nindent 14 }}
        {{- end }}
      containers:
        - name: quorate
          {{- include "quorate.container" . | nindent 10 }}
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
            {{- if .Values.dns.enabled }}
            - --registry-dns-addr=0.0.0.0:8600
            {{- end }}
            {{- if .Values.xds.enabled }}
            - --registry-xds-addr=0.0.0.0:8502
            {{- end }}
            {{- range .Values.extraArgs }}
            - {{ quote . }}
            {{- end }}
          env:
            - name: POD_NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            # Client commands in `kubectl exec` authenticate as root.
            - { name: QUORATECTL_PKI_DIR, value: /run/quorate/pki }
          envFrom:
            - configMapRef: { name: {{ $name }}-members }
            {{- with $backup.credentialsSecret }}
            - secretRef: { name: {{ quote . }} }
            {{- end }}
          ports:
            - { name: client, containerPort: 2379 }
            - { name: peer, containerPort: 2380 }
            - { name: metrics, containerPort: 2381 }
            {{- if .Values.dns.enabled }}
            - { name: dns, containerPort: 8600, protocol: UDP }
            - { name: dns-tcp, containerPort: 8600 }
            {{- end }}
            {{- if .Values.xds.enabled }}
            - { name: xds, containerPort: 8502 }
            {{- end }}
          # A member responds once it has opened its data, even without a quorum. It has ten minutes for that.
          startupProbe:
            httpGet: { path: /livez, port: metrics }
            periodSeconds: 2
            failureThreshold: 300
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
      volumes:
        {{- include "quorate.caVolume" . | nindent 8 }}
        # In memory, so that no disk or volume snapshot has the keys.
        - { name: run, emptyDir: { medium: Memory, sizeLimit: 8Mi } }
        - { name: tmp, emptyDir: {} }
        {{- with $backup.existingClaim }}
        - { name: backups, persistentVolumeClaim: { claimName: {{ quote . }} } }
        {{- end }}
  # Kubernetes never deletes these claims. A retention policy for scaling would also apply to a scale to zero.
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata: { name: data }
      spec: {{- include "quorate.claimSpec" . | nindent 8 }}
