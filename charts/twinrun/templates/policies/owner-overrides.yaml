{{- include "twinrun.prepareValues" . -}}
{{- if .Values.admissionPolicies.enabled }}
# An override of the quorum can make two guests visible, so its record has to be true: whoever asks for one does so in his own name,
# and what was carried out is the operator's to say. Its text begins with the name; the operator takes no text that names another one
# further on.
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
    # As JSON has it.
    - name: name
      expression: request.userInfo.username.replace('\\', '\\\\').replace('"', '\\"')
  validations:
    - expression: >-
        variables.asked in ['', variables.before[?'twinrun.dev/force-owner'].orValue('')]
        || variables.asked.startsWith('{"who":"' + variables.name + '",')
      messageExpression: >-
        'annotation twinrun.dev/force-owner must begin with the name of whoever writes it, {"who":"' + variables.name
        + '",: use kubectl twinrun failover --force-owner'
      reason: Forbidden
    # One that is made anew, from a backup, brings its own along; and whoever writes the whole object anew leaves it out. The event
    # and the quorum's record stay.
    - expression: >-
        oldObject == null || variables.after[?'twinrun.dev/last-override'].orValue('') in ['', variables.last]
      message: "annotation twinrun.dev/last-override is Twinrun's to write: leave it as it is"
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
