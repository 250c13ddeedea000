{{- if not .Values.tls.existingSecret }}
{{- $name := include "quorate.caSecret" . }}
{{- $data := (lookup "v1" "Secret" .Release.Namespace $name).data }}
{{- if not $data }}
{{- $data = dict }}
{{- range list "peer" "client" }}
{{- $ca := genCAWithKey (printf "Quorate %s CA %s" . (randAlphaNum 8)) 3650 (genPrivateKey "ecdsa") }}
{{- $_ := set $data (printf "%s-ca.pem" .) (b64enc $ca.Cert) }}
{{- $_ := set $data (printf "%s-ca-key.pem" .) (b64enc $ca.Key) }}
{{- end }}
{{- end }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  labels: {{- include "quorate.labels" . | nindent 4 }}
  annotations:
    # The volumes outlive the release, and so do the clients' certificates.
    helm.sh/resource-policy: keep
# Rendering without cluster access yields new CAs each time. They must not replace the ones in use.
immutable: true
data: {{ toJson $data }}
{{- end }}
