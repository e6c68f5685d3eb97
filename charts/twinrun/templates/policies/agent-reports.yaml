{{- include "twinrun.prepareValues" . -}}
{{- if .Values.admissionPolicies.enabled }}
# Restricts each agent to its own node's reports, which limits the use of a stolen token. Pod tokens include the node name since
# Kubernetes 1.32.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: twinrun-agent-reports
  labels:
    {{- include "twinrun.labels" (list . "") | nindent 4 }}
  {{- include "twinrun.annotations" (list .) }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [twinrun.dev]
        apiVersions: ["*"]
        resources: [guestpairs/status]
        operations: [UPDATE]
  matchConditions:
    - name: by-an-agent
      expression: request.userInfo.username == '{{ include "twinrun.username" (list . "twinrun-agent") }}'
  variables:
    - name: nodes
      expression: request.userInfo.?extra[?'authentication.kubernetes.io/node-name'].orValue([])
    - name: node
      expression: "variables.nodes.size() == 1 ? variables.nodes[0] : ''"
    - name: before
      expression: oldObject.?status.?sides.orValue([])
    - name: after
      expression: object.?status.?sides.orValue([])
  validations:
    - expression: variables.node != ''
      message: the agent's token does not name its node; Twinrun needs Kubernetes 1.32 or newer, and agents that run as pods
      reason: Forbidden
    - expression: >-
        variables.before.filter(side, side.node != variables.node) == variables.after.filter(side, side.node != variables.node)
        && oldObject.?status.?retired.orValue([]).filter(report, report.node != variables.node)
        == object.?status.?retired.orValue([]).filter(report, report.node != variables.node)
      messageExpression: "'the agent of node ' + variables.node + ' may write the report of that node only'"
      reason: Forbidden
    - expression: >-
        variables.after.all(side, side.node != variables.node) || object.spec.sides.exists(side, side.node == variables.node)
      messageExpression: "'node ' + variables.node + ' has no replica of this VM'"
      reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: twinrun-agent-reports
  labels:
    {{- include "twinrun.labels" (list . "") | nindent 4 }}
  {{- include "twinrun.annotations" (list .) }}
spec:
  policyName: twinrun-agent-reports
  validationActions: [Deny]
{{- end }}
