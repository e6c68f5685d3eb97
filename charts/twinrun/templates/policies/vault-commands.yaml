{{- include "twinrun.prepareValues" . -}}
{{- if and .Values.vault.enabled .Values.admissionPolicies.enabled }}
# Roles for `kubectl twinrun vault`, which starts a relay in the vault's pod. RBAC cannot restrict the command of pods/exec, and a
# shell there could read the encryption key. So the roles exist only together with the policy below.
{{- range $name, $verbs := dict "viewer" "view" "admin" "view, administer" }}
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: twinrun-vault-{{ $name }}
  namespace: {{ $.Namespace | quote }}
  labels:
    {{- include "twinrun.labels" (list $ "vault") | nindent 4 }}
  {{- include "twinrun.annotations" (list $) }}
rules:
  - apiGroups: [""]
    resources: [pods/exec]
    resourceNames: [twinrun-vault-0]
    verbs: [get, create]
  # No such resource exists: only the policy checks these verbs.
  - apiGroups: [twinrun.dev]
    resources: [vaults]
    verbs: [{{ $verbs }}]
---
{{- end }}
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: twinrun-vault-commands
  labels:
    {{- include "twinrun.labels" (list . "vault") | nindent 4 }}
  {{- include "twinrun.annotations" (list .) }}
spec:
  failurePolicy: Fail
  matchConstraints:
    namespaceSelector:
      matchLabels: { kubernetes.io/metadata.name: {{ .Namespace | quote }} }
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        resources: [pods/exec]
        resourceNames: [twinrun-vault-0]
        operations: [CONNECT]
  matchConditions:
    - name: has-a-vault-role
      expression: authorizer.group('twinrun.dev').resource('vaults').namespace(request.namespace).check('view').allowed()
    - name: may-not-exec-in-every-pod
      expression: >-
        !authorizer.group('').resource('pods').subresource('exec').namespace(request.namespace).check('create').allowed()
  variables:
    - name: command
      expression: object.?command.orValue([])
    - name: isRelay
      expression: >-
        size(variables.command) == 6 && variables.command[0] == 'node' && variables.command[1] == 'src/main/vault-relay.ts'
        && variables.command[2] == '/run/twinrun'
  validations:
    - expression: variables.isRelay
      message: the vault's roles allow only `kubectl twinrun vault`
      reason: Forbidden
    - expression: >-
        !variables.isRelay || variables.command[3] == 'read'
        || (variables.command[4] == request.userInfo.username
        && authorizer.group('twinrun.dev').resource('vaults').namespace(request.namespace).check('administer').allowed())
      message: this command needs the Role twinrun-vault-admin, and your own name
      reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: twinrun-vault-commands
  labels:
    {{- include "twinrun.labels" (list . "vault") | nindent 4 }}
  {{- include "twinrun.annotations" (list .) }}
spec:
  policyName: twinrun-vault-commands
  validationActions: [Deny]
{{- end }}
