{{- if include "quorate.hasDiscovery" . }}
{{- $cluster := include "quorate.name" . }}
{{- $name := printf "%s-discovery" $cluster }}
{{- $selector := include "quorate.discoverySelector" . }}
{{- $discovery := .Values.discovery }}
{{- /* The members' own names, because the client Service has no endpoints while the disks are full. */}}
{{- $endpoints := list }}
{{- range until (int .Values.replicas) }}
{{- $endpoints = append $endpoints (printf "https://%s-%d.%s:2379" $cluster . (include "quorate.domain" $)) }}
{{- end }}
# DNS and xDS have pods of their own, which keep serving their last list while the members are down or not ready.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  labels: {{- include "quorate.labels" . | nindent 4 }}
spec:
  replicas: {{ $discovery.replicas }}
  # A new pod cannot load the list during an outage, so an old one must stay until it has.
  strategy: { rollingUpdate: { maxUnavailable: 0, maxSurge: 1 } }
  selector:
    matchLabels: {{- $selector | nindent 6 }}
  template:
    {{- include "quorate.pod" (dict "root" . "selector" $selector "affinity" $discovery.affinity) | nindent 4 }}
      automountServiceAccountToken: false
      containers:
        - name: discovery
          {{- include "quorate.container" . | nindent 10 }}
          resources: {{ toJson $discovery.resources }}
          command:
            - sh
            - -ec
            - |
              for file in ca cert key; do
                until [ -s "$CREDENTIALS/$file.pem" ]; do sleep 1; done
              done
              exec quorate "$@"
            - "-"
          args:
            - registry
            - serve
            - --endpoints={{ join "," $endpoints }}
            - --cacert=/run/quorate/ca.pem
            - --cert=/run/quorate/cert.pem
            - --key=/run/quorate/key.pem
            - --http-addr=0.0.0.0:8500
            {{- if .Values.dns.enabled }}
            - --dns-addr=0.0.0.0:8600
            {{- end }}
            {{- if .Values.xds.enabled }}
            - --xds-addr=0.0.0.0:8502
            {{- end }}
            {{- range $discovery.extraArgs }}
            - {{ quote . }}
            {{- end }}
          env: [{ name: CREDENTIALS, value: /run/quorate }]
          ports:
            - { name: http, containerPort: 8500 }
            {{- if .Values.dns.enabled }}
            - { name: dns, containerPort: 8600, protocol: UDP }
            - { name: dns-tcp, containerPort: 8600 }
            {{- end }}
            {{- if .Values.xds.enabled }}
            - { name: xds, containerPort: 8502 }
            {{- end }}
          # A pod joins the Service once it has a current list. /ready fails on every pod while the cluster is down, so
          # it must not decide whether a pod stays.
          startupProbe:
            httpGet: { path: /ready, port: http }
            periodSeconds: 2
            failureThreshold: 300
          readinessProbe:
            httpGet: { path: /health, port: http }
            timeoutSeconds: 5
          livenessProbe:
            httpGet: { path: /health, port: http }
            timeoutSeconds: 5
            failureThreshold: 6
          # Queries keep arriving until every node has updated its routes.
          lifecycle: { preStop: { exec: { command: [sleep, "5"] } } }
          volumeMounts:
            - { name: run, mountPath: /run/quorate, readOnly: true }
        # Only this container has the CAs. It renews the certificate, and creates its user if that is missing.
        # Members know that user's name, and report its certificate only if it connects with under 23 days left.
        - name: credentials
          {{- include "quorate.container" . | nindent 10 }}
          resources: { requests: { cpu: 10m, memory: 16Mi }, limits: { memory: 256Mi } }
          command:
            - sh
            - -c
            - |
              trap exit TERM
              user=chart-discovery
              prepare() {
                quorate cert issue $user --pki-dir=/etc/quorate/shared --ttl=720h --output=/run/quorate || return
                quorate cert issue root --pki-dir=/etc/quorate/shared --ttl=10m --output=/tmp || return
                quorate user get $user | grep -q "Roles:.* $user" && return
                # The role and the user may exist already, from another pod or an interrupted attempt.
                quorate role add $user
                quorate role grant-permission $user --prefix read services/ || return
                quorate role grant-permission $user --prefix read /skydns/ || return
                quorate user add $user --no-password
                quorate user grant-role $user $user
              }
              while :; do
                if prepare; then sleep 3600 & else sleep 10 & fi
                wait
              done
          env:
            - { name: QUORATECTL_ENDPOINTS, value: {{ join "," $endpoints | quote }} }
            - { name: QUORATECTL_DIAL_TIMEOUT, value: 10s }
            - { name: QUORATECTL_CACERT, value: /tmp/ca.pem }
            - { name: QUORATECTL_CERT, value: /tmp/cert.pem }
            - { name: QUORATECTL_KEY, value: /tmp/key.pem }
          volumeMounts:
            - { name: ca, mountPath: /etc/quorate/shared/ca, readOnly: true }
            - { name: run, mountPath: /run/quorate }
            - { name: root, mountPath: /tmp }
      volumes:
        {{- include "quorate.caVolume" . | nindent 8 }}
        - { name: run, emptyDir: { medium: Memory, sizeLimit: 8Mi } }
        - { name: root, emptyDir: { medium: Memory, sizeLimit: 8Mi } }
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{- include "quorate.labels" . | nindent 4 }}
  annotations: {{ toJson $discovery.service.annotations }}
spec:
  {{- include "quorate.serviceSpec" $discovery.service | nindent 2 }}
  selector: {{- $selector | nindent 4 }}
  ports:
    {{- if .Values.dns.enabled }}
    - { name: dns, port: 53, targetPort: dns, protocol: UDP }
    - { name: dns-tcp, port: 53, targetPort: dns-tcp, protocol: TCP }
    {{- end }}
    {{- if .Values.xds.enabled }}
    - { name: xds, port: 8502, targetPort: xds }
    {{- end }}
---
{{ include "quorate.disruptionBudget" (dict "root" . "name" $name "selector" $selector) }}
{{- end }}
