{{- include "twinrun.prepareValues" . -}}
# A site failover stops a VM at another site, so this role is not aggregated to edit or admin. See policies/recovery-starts.yaml.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: twinrun-takeover
  labels:
    {{- include "twinrun.labels" (list . "") | nindent 4 }}
  {{- include "twinrun.annotations" (list .) }}
rules:
  - apiGroups: [twinrun.dev]
    resources: [protectedvms]
    verbs: [takeover]
