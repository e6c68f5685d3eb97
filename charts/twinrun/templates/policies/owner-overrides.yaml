{{- include "twinrun.prepareValues" . -}}
{{- if .Values.admissionPolicies.enabled }}
# A quorum override can cause split brain, so its audit record must be accurate. The request must start with the requester's user
# name, and only the operator records the result. The operator rejects a request that contains a second name.
# The operator rebuilds the GuestPair of a restored ProtectedVM from an annotation, which is therefore reserved too.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: twinrun-owner-overrides
  labels:
    {{- include "twinrun.labels" (list . "") | nindent 4 }}
  {{- include "twinrun.annotations" (list .) }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [twinrun.dev]
        apiVersions: ["*"]
        resources: [protectedvms]
        operations: [CREATE, UPDATE]
  matchConditions:
    - name: not-by-twinrun
      expression: request.userInfo.username != '{{ include "twinrun.username" (list . "twinrun-operator") }}'
  variables:
    - name: before
      expression: "oldObject == null ? {} : oldObject.metadata.?annotations.orValue({})"
    - name: after
      expression: object.metadata.?annotations.orValue({})
    - name: last
      expression: variables.before[?'twinrun.dev/last-override'].orValue('')
    - name: asked
      expression: variables.after[?'twinrun.dev/force-owner'].orValue('')
    - name: replicas
      expression: variables.after[?'twinrun.dev/replicas'].orValue('')
    # Before and after: whether a label makes the operator trust that annotation.
    - name: restored
      expression: >-
        [oldObject, object].map(each, each != null
        && ['velero.io/restore-name', 'twinrun.dev/restored'].exists(key, each.metadata.?labels[?key].hasValue()))
    # JSON-escaped.
    - name: name
      expression: request.userInfo.username.replace('\\', '\\\\').replace('"', '\\"')
  validations:
    - expression: >-
        variables.asked in ['', variables.before[?'twinrun.dev/force-owner'].orValue('')]
        || variables.asked.startsWith('{"who":"' + variables.name + '",')
      messageExpression: >-
        'annotation twinrun.dev/force-owner must begin with your user name, {"who":"' + variables.name
        + '",: use kubectl twinrun failover --force-owner'
      reason: Forbidden
    # A restore from backup may include the annotation, and a full replace may drop it. The event and quorum record remain.
    - expression: >-
        oldObject == null || variables.after[?'twinrun.dev/last-override'].orValue('') in ['', variables.last]
      message: "annotation twinrun.dev/last-override is reserved for Twinrun: do not change it"
      reason: Forbidden
    # Also without the label, because an administrator's backup and restore would add that.
    - expression: >-
        variables.replicas == ''
        || (variables.replicas == variables.before[?'twinrun.dev/replicas'].orValue('')
        && (variables.restored[0] || !variables.restored[1]))
        || authorizer.group('twinrun.dev').resource('guestpairs').namespace('{{ .Namespace }}').check('create').allowed()
      message: >-
        only a user who may create GuestPairs can set annotation twinrun.dev/replicas, or label a ProtectedVM that has it
        as restored: remove the annotation, or have an administrator restore the VM
      reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: twinrun-owner-overrides
  labels:
    {{- include "twinrun.labels" (list . "") | nindent 4 }}
  {{- include "twinrun.annotations" (list .) }}
spec:
  policyName: twinrun-owner-overrides
  validationActions: [Deny]
{{- end }}
