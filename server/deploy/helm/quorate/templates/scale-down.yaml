{{- $name := include "quorate.name" . }}
{{- $domain := include "quorate.domain" . }}
{{- $isSmaller := gt (int (include "quorate.currentReplicas" .)) (int .Values.replicas) }}
# Removes the surplus members while their pods still run, so that the quorum shrinks with the cluster. If that fails,
# Helm stops before it has changed the StatefulSet. A rollback runs the hook of the revision that it returns to.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-scale-down
  labels: {{- include "quorate.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: pre-rollback{{ if $isSmaller }},pre-upgrade{{ end }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  # It must not go on to remove members long after Helm has given up.
  backoffLimit: 0
  activeDeadlineSeconds: 120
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
              {{- if or .Values.restore.from (include "quorate.isForced" .) }}
              echo "failed to roll back: this revision replaces the cluster; roll back to the deployed one, and use helm upgrade" >&2
              exit 1
              {{- else }}
              surplus=$(seq {{ .Values.replicas }} 6 | sed 's/.*/{{ $name }}-&.{{ $domain }}/')
              [ -n "$surplus" ] || exit 0
              quorate cert issue root --pki-dir=/etc/quorate/shared --ttl=10m --output=/run/quorate
              # Only a change that removes no pod may proceed while the cluster is down. A pending pod has no address,
              # and one from `kubectl scale` is not in the list.
              has_pods() { for host in $surplus; do getent hosts "$host" && return; done; }
              echo "$CURRENT_MEMBERS" | grep -F "$surplus" || has_pods || quorate member list || exit 0
              # A member that is down must be removed before the others, so a failure is retried after them.
              for attempt in 1 2 3 4 5 6; do
                members=$(quorate member list) || continue
                ids=$(echo "$members" | grep -F "$(echo "$surplus" | sed 's|^|//|')" | cut -d, -f1)
                if [ -z "$ids" ]; then
                  [ "$attempt" = 1 ] || quorate member resize {{ .Values.replicas }}
                  exit 0
                fi
                for id in $ids; do quorate member remove "$id" || sleep 3; done
              done
              exit 1
              {{- end }}
          env:
            - name: CURRENT_MEMBERS
              valueFrom: { configMapKeyRef: { name: {{ $name }}-members, key: QUORATE_INITIAL_CLUSTER } }
            - { name: QUORATECTL_ENDPOINTS, value: "https://{{ $name }}-0.{{ $domain }}:2379" }
            - { name: QUORATECTL_DIAL_TIMEOUT, value: 10s }
            - { name: QUORATECTL_COMMAND_TIMEOUT, value: 15s }
            - { name: QUORATECTL_CACERT, value: /run/quorate/ca.pem }
            - { name: QUORATECTL_CERT, value: /run/quorate/cert.pem }
            - { name: QUORATECTL_KEY, value: /run/quorate/key.pem }
          volumeMounts:
            - { name: ca, mountPath: /etc/quorate/shared/ca, readOnly: true }
            - { name: run, mountPath: /run/quorate }
      volumes:
        {{- include "quorate.caVolume" . | nindent 8 }}
        - { name: run, emptyDir: { medium: Memory, sizeLimit: 8Mi } }
