{{- if not .Values.tls.existingSecret }}
{{- $name := include "quorate.caSecret" . }}
{{- $data := (lookup "v1" "Secret" .Release.Namespace $name).data }}
{{- if not $data }}
{{- /* Only with cluster access does a lookup of all Secrets return a list, even an empty one. */}}
{{- if not (lookup "v1" "Secret" .Release.Namespace "") }}
{{- fail "failed to create the CAs: without cluster access, as in `helm template` or Argo CD, each rendering would have new ones; create them with `quorate cert create-ca`, store them in a Secret, and set tls.existingSecret" }}
{{- end }}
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
  labels: {{- include "quorate.clusterLabels" . | nindent 4 }}
  annotations:
    # The volumes outlive the release, and so do the clients' certificates.
    helm.sh/resource-policy: keep
immutable: true
data: {{ toJson $data }}
{{- end }}
