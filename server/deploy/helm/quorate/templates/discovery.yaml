{{- if include "quorate.hasDiscovery" . }}
{{- $cluster := include "quorate.name" . }}
{{- $name := printf "%s-discovery" $cluster }}
{{- /* The name of a cluster leaves 11 characters for a suffix. */}}
{{- $podsName := printf "%s-disc-pods" $cluster }}
{{- $selector := include "quorate.discoverySelector" . }}
{{- $discovery := .Values.discovery }}
{{- /* The members' own names, because the client Service has no endpoints while the disks are full. */}}
{{- $endpoints := list }}
{{- range until (int .Values.replicas) }}
{{- $endpoints = append $endpoints (printf "https://%s-%d.%s:2379" $cluster . (include "quorate.domain" $)) }}
{{- end }}
{{- /*
A strategic merge cannot add two ports with one number to an existing Service: it merges them. So a Service that is only inside
the cluster has those of DNS from the start. They have no endpoints until DNS is enabled.
*/}}
{{- $service := lookup "v1" "Service" .Release.Namespace $name }}
{{- $dnsPortCount := 0 }}
{{- range dig "spec" "ports" list $service }}
  {{- if eq (int .port) 53 }}
    {{- $dnsPortCount = add1 $dnsPortCount }}
  {{- end }}
{{- end }}
{{- $canHaveDns := or (not $service) (eq $dnsPortCount 2) }}
{{- if and .Values.dns.enabled (not $canHaveDns) }}
  {{- $ports := list (dict "name" "dns" "port" 53 "targetPort" "dns" "protocol" "UDP") (dict "name" "dns-tcp" "port" 53 "targetPort" "dns-tcp" "protocol" "TCP") }}
  {{- range $service.spec.ports }}
    {{- if ne (int .port) 53 }}
      {{- $ports = append $ports . }}
    {{- end }}
  {{- end }}
  {{- fail (printf "failed to enable DNS: an upgrade cannot add both of its ports to the Service %s; run this, and upgrade again: kubectl -n %s patch service %s --type=merge -p '%s'" $name .Release.Namespace $name (toJson (dict "spec" (dict "ports" $ports)))) }}
{{- end }}
{{- $reservesDns := and $canHaveDns (eq $discovery.service.type "ClusterIP") }}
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
        # A strategic merge identifies ports by number, so it would merge the two of DNS. It takes a new container as it is.
        - name: {{ ternary "dns" "discovery" .Values.dns.enabled }}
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
            - --server-urls=http://{{ $podsName }}.{{ .Release.Namespace }}.svc:8500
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
          # A pod joins the Service once it has a current list. It leaves if it is stale while another pod is current,
          # but stays while the cluster is down, when /ready fails on every pod.
          startupProbe:
            httpGet: { path: /ready, port: http }
            periodSeconds: 2
            failureThreshold: 300
          readinessProbe:
            httpGet: { path: /routable, port: http }
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 2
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
              hasUser() {
                quorate cert issue root --pki-dir=/etc/quorate/shared --ttl=10m --output=/tmp >/dev/null || return
                quorate user get $user | grep -q "Roles:.* $user"
              }
              prepare() {
                quorate cert issue $user --pki-dir=/etc/quorate/shared --ttl=720h --output=/run/quorate || return
                hasUser && return
                # The role and the user may exist already, from another pod or an interrupted attempt.
                quorate role add $user
                quorate role grant-permission $user --prefix read services/ || return
                quorate role grant-permission $user --prefix read /skydns/ || return
                quorate user add $user --no-password
                quorate user grant-role $user $user
              }
              while :; do
                if prepare; then
                  # The user is missing after the restore of a snapshot that lacks it.
                  for minute in $(seq 60); do
                    sleep 60 & wait
                    hasUser || break
                  done
                else
                  sleep 10 & wait
                fi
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
    {{- if or .Values.dns.enabled $reservesDns }}
    - { name: dns, port: 53, targetPort: dns, protocol: UDP }
    - { name: dns-tcp, port: 53, targetPort: dns-tcp, protocol: TCP }
    {{- end }}
    {{- if .Values.xds.enabled }}
    - { name: xds, port: 8502, targetPort: xds }
    {{- end }}
---
# A stale pod finds the others through this Service.
apiVersion: v1
kind: Service
metadata:
  name: {{ $podsName }}
  labels: {{- include "quorate.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- $selector | nindent 4 }}
  ports:
    - { name: http, port: 8500, targetPort: http }
---
{{ include "quorate.disruptionBudget" (dict "root" . "name" $name "selector" $selector) }}
{{- end }}
