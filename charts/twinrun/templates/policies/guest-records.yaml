{{- include "twinrun.prepareValues" . -}}
{{- if and .Values.admissionPolicies.enabled .Values.quorum.install (eq .Values.quorum.store "lease") }}
# The Lease of a guest is what keeps it from running twice. Nobody but the quorum may write it, and nobody may delete it, while there
# is a GuestPair of that guest; asked for each GuestPair there is. The operator deletes it when the guest is gone.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: twinrun-guest-records
  labels:
    {{- include "twinrun.labels" (list . "") | nindent 4 }}
  {{- include "twinrun.annotations" (list .) }}
spec:
  failurePolicy: Ignore
  paramKind: { apiVersion: twinrun.dev/v1alpha1, kind: GuestPair }
  matchConstraints:
    namespaceSelector:
      matchLabels: { kubernetes.io/metadata.name: {{ .Namespace }} }
    resourceRules:
      - apiGroups: [coordination.k8s.io]
        apiVersions: ["*"]
        resources: [leases]
        operations: [UPDATE, DELETE]
  matchConditions:
    - name: by-others
      expression: >-
        !(request.userInfo.username in
        ['{{ include "twinrun.username" (list . "twinrun-operator") }}', '{{ include "twinrun.username" (list . "twinrun-quorum") }}'])
    # A request to delete many has none.
    - name: a-record
      expression: oldObject != null && oldObject.metadata.?labels[?'twinrun.dev/guest'].hasValue()
  validations:
    - expression: params.spec.guest != oldObject.metadata.labels['twinrun.dev/guest']
      messageExpression: >-
        'guest ' + params.spec.guest + ' is protected, and this is what keeps it from running twice: delete its ProtectedVM instead'
      reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: twinrun-guest-records
  labels:
    {{- include "twinrun.labels" (list . "") | nindent 4 }}
  {{- include "twinrun.annotations" (list .) }}
spec:
  policyName: twinrun-guest-records
  paramRef:
    namespace: {{ .Namespace | quote }}
    selector: {}
    parameterNotFoundAction: Allow
  validationActions: [Deny]
{{- end }}
