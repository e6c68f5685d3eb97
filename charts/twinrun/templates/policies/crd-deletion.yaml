{{- include "twinrun.prepareValues" . -}}
{{- if .Values.admissionPolicies.enabled }}
# With a CustomResourceDefinition all its objects go, and the operator would take every pair apart; with the namespaces of Twinrun
# its processes and all second sides. Asked for each GuestPair there is; failurePolicy is Ignore because once one of the two
# definitions has gone nobody can ask any more.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: twinrun-crd-deletion
  labels:
    {{- include "twinrun.labels" (list . "") | nindent 4 }}
  {{- include "twinrun.annotations" (list .) }}
spec:
  failurePolicy: Ignore
  paramKind: { apiVersion: twinrun.dev/v1alpha1, kind: GuestPair }
  matchConstraints:
    resourceRules:
      - apiGroups: [apiextensions.k8s.io]
        apiVersions: ["*"]
        resources: [customresourcedefinitions]
        operations: [DELETE]
      - apiGroups: [""]
        apiVersions: ["*"]
        resources: [namespaces]
        operations: [DELETE]
  matchConditions:
    # The name of the request itself is empty where many are deleted at once.
    - name: of-twinrun
      expression: >-
        oldObject != null && oldObject.metadata.name in
        ['protectedvms.twinrun.dev', 'guestpairs.twinrun.dev', '{{ .Namespace }}', '{{ .Values.guests.namespace }}']
  validations:
    - expression: "false"
      messageExpression: >-
        'guest ' + params.spec.guest + ' is protected: delete every ProtectedVM first (kubectl get protectedvms --all-namespaces)'
      reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: twinrun-crd-deletion
  labels:
    {{- include "twinrun.labels" (list . "") | nindent 4 }}
  {{- include "twinrun.annotations" (list .) }}
spec:
  policyName: twinrun-crd-deletion
  paramRef:
    namespace: {{ .Namespace | quote }}
    selector: {}
    parameterNotFoundAction: Allow
  validationActions: [Deny]
{{- end }}
