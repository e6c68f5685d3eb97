{{- include "twinrun.prepareValues" . -}}
{{- if .Values.uninstallCleanup.enabled }}
{{- /*
Post-delete hook. Removes operator-created objects and the etcd volumes, which refer to deleted Service IPs. It deletes nothing
while a ProtectedVM exists, because Argo CD runs it without the pre-delete guard. The Secret twinrun-vault-key stays, like the
vault's volume.
*/}}
{{- $hook := dict "helm.sh/hook" "post-delete" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
{{- $hook = merge $hook .Values.commonAnnotations }}
{{- $names := dict
  "Secret" (list "twinrun-ca" "twinrun-quorum-tls" "twinrun-operator-tls" "twinrun-metrics-tls" "twinrun-vault-tls"
    "twinrun-watchdog-tls" "twinrun-return-tls" "twinrun-restore-key" "twinrun-snapshots-tls"
    "twinrun-etcd-ca" "twinrun-etcd-tls" "twinrun-etcd-client-tls" "twinrun-recovery-credentials")
  "ConfigMap" (list "twinrun-ca" "twinrun-restore-key" "twinrun-upgrade-checked")
  "PersistentVolumeClaim" (list "data-twinrun-etcd-0-0" "data-twinrun-etcd-1-0" "data-twinrun-etcd-2-0")
  "Lease" (list "twinrun-operator") }}
{{- $groups := dict "Secret" "" "ConfigMap" "" "PersistentVolumeClaim" "" "Lease" "coordination.k8s.io" }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: twinrun-cleanup
  namespace: {{ .Namespace | quote }}
  labels:
    {{- include "twinrun.labels" (list . "cleanup") | nindent 4 }}
  annotations:
    {{- toYaml $hook | nindent 4 }}
    helm.sh/hook-weight: "-2"
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: twinrun-cleanup
  namespace: {{ .Namespace | quote }}
  labels:
    {{- include "twinrun.labels" (list . "cleanup") | nindent 4 }}
  annotations:
    {{- toYaml $hook | nindent 4 }}
    helm.sh/hook-weight: "-2"
rules:
  {{- range $kind, $each := $names }}
  - apiGroups: [{{ get $groups $kind | quote }}]
    resources: [{{ lower $kind }}s]
    resourceNames: [{{ join ", " $each }}]
    verbs: [delete]
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: twinrun-cleanup
  namespace: {{ .Namespace | quote }}
  labels:
    {{- include "twinrun.labels" (list . "cleanup") | nindent 4 }}
  annotations:
    {{- toYaml $hook | nindent 4 }}
    helm.sh/hook-weight: "-2"
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: twinrun-cleanup
subjects:
  - { kind: ServiceAccount, name: twinrun-cleanup, namespace: {{ .Namespace | quote }} }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: twinrun-cleanup
  labels:
    {{- include "twinrun.labels" (list . "cleanup") | nindent 4 }}
  annotations:
    {{- toYaml $hook | nindent 4 }}
    helm.sh/hook-weight: "-2"
rules:
  - apiGroups: [twinrun.dev]
    resources: [protectedvms]
    verbs: [list]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: twinrun-cleanup
  labels:
    {{- include "twinrun.labels" (list . "cleanup") | nindent 4 }}
  annotations:
    {{- toYaml $hook | nindent 4 }}
    helm.sh/hook-weight: "-2"
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: twinrun-cleanup
subjects:
  - { kind: ServiceAccount, name: twinrun-cleanup, namespace: {{ .Namespace | quote }} }
---
apiVersion: batch/v1
kind: Job
metadata:
  name: twinrun-cleanup
  namespace: {{ .Namespace | quote }}
  labels:
    {{- include "twinrun.labels" (list . "cleanup") | nindent 4 }}
  annotations:
    {{- toYaml $hook | nindent 4 }}
    helm.sh/hook-weight: "-1"
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 2
  activeDeadlineSeconds: 120
  template:
    metadata:
      labels:
        {{- include "twinrun.labels" (list . "cleanup") | nindent 8 }}
    spec:
      restartPolicy: Never
      serviceAccountName: twinrun-cleanup
      {{- include "twinrun.pullSecrets" . | nindent 6 }}
      securityContext:
        {{- include "twinrun.podSecurity" . | nindent 8 }}
      containers:
        - name: cleanup
          image: {{ include "twinrun.image" (list . .Values.image) | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args:
            - src/main/preflight.ts
            - cleanup
            - --namespace={{ .Namespace }}
            {{- range $kind, $each := $names }}
            {{- range $each }}
            - --remove={{ $kind }}/{{ . }}
            {{- end }}
            {{- end }}
          terminationMessagePolicy: FallbackToLogsOnError
          resources:
            requests: { cpu: 50m, memory: 96Mi }
            limits: { memory: 256Mi }
          securityContext:
            {{- include "twinrun.containerSecurity" . | nindent 12 }}
      {{- with .Values.operator.tolerations }}
      tolerations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
{{- end }}
