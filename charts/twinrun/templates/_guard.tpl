{{/*
A hook Job that aborts the Helm command if it fails. Takes the root and a dict: `name` and `flags` (the command of
src/main/preflight.ts), `hook` (the Helm hook) and `rules` (RBAC rules).
*/}}
{{- define "twinrun.guard" -}}
{{- $guard := index . 1 }}
{{- $name := $guard.name }}
{{- $hook := dict "helm.sh/hook" $guard.hook "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
{{- $hook = merge $hook (index . 0).Values.commonAnnotations }}
{{- with index . 0 }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: twinrun-{{ $name }}
  namespace: {{ .Namespace | quote }}
  labels:
    {{- include "twinrun.labels" (list . $name) | nindent 4 }}
  annotations:
    {{- toYaml $hook | nindent 4 }}
    helm.sh/hook-weight: "-2"
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: twinrun-{{ $name }}
  labels:
    {{- include "twinrun.labels" (list . $name) | nindent 4 }}
  annotations:
    {{- toYaml $hook | nindent 4 }}
    helm.sh/hook-weight: "-2"
rules:
  {{- toYaml $guard.rules | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: twinrun-{{ $name }}
  labels:
    {{- include "twinrun.labels" (list . $name) | nindent 4 }}
  annotations:
    {{- toYaml $hook | nindent 4 }}
    helm.sh/hook-weight: "-2"
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: twinrun-{{ $name }}
subjects:
  - { kind: ServiceAccount, name: twinrun-{{ $name }}, namespace: {{ .Namespace | quote }} }
---
apiVersion: batch/v1
kind: Job
metadata:
  name: twinrun-{{ $name }}
  namespace: {{ .Namespace | quote }}
  labels:
    {{- include "twinrun.labels" (list . $name) | nindent 4 }}
  annotations:
    {{- toYaml $hook | nindent 4 }}
    helm.sh/hook-weight: "-1"
    # Helm otherwise reports only that the Job failed, and deletes one that has passed together with its notes.
    helm.sh/hook-output-log-policy: hook-failed,hook-succeeded
spec:
  backoffLimit: 0
  activeDeadlineSeconds: 300
  template:
    metadata:
      labels:
        {{- include "twinrun.labels" (list . $name) | nindent 8 }}
    spec:
      restartPolicy: Never
      serviceAccountName: twinrun-{{ $name }}
      {{- include "twinrun.pullSecrets" . | nindent 6 }}
      securityContext:
        {{- include "twinrun.podSecurity" . | nindent 8 }}
      containers:
        - name: {{ $name }}
          image: {{ include "twinrun.image" (list . .Values.image) | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args:
            - src/main/preflight.ts
            - {{ $name }}
            {{- toYaml $guard.flags | nindent 12 }}
          # Shows the reason for a failure in `kubectl describe`.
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
{{- end -}}

{{/* The flags that the upgrade's hook and the operator's init container share, as a YAML list. Takes the root. */}}
{{- define "twinrun.upgradeFlags" -}}
- --namespace={{ .Namespace }}
{{- if eq .Values.hook.mode "NetworkBinding" }}
- --network-binding
{{- end }}
{{- if include "twinrun.pairStore" . }}
{{- $pod := (include (print .Template.BasePath "/quorum/pair.yaml") . | fromYaml).spec.template.spec }}
{{- $resources := (first $pod.containers).resources | default dict }}
- --store-cpu={{ ($resources.requests).cpu | default ($resources.limits).cpu | default 0 }}
{{- end }}
{{- end -}}

{{/*
The ConfigMap that new agents and quorum pods wait for, or nothing if Helm can read the cluster. Takes the root.

Rendered manifests may be applied without their hooks. The operator's init container then checks the upgrade, and creates this
ConfigMap if it passes. Otherwise the earlier operator continues, and would replace its agents as soon as their successors run.
*/}}
{{- define "twinrun.rolloutGate" -}}
{{- if not (lookup "v1" "Namespace" "" "kube-system") -}}twinrun-upgrade-checked{{- end -}}
{{- end -}}
