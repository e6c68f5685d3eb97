{{- include "twinrun.prepareValues" . -}}
{{- if .Values.admissionPolicies.enabled }}
# An instance whose protection has ended stays tied to its node until it is restarted. KubeVirt would accept its migration and leave
# it pending. Such an instance has the annotation twinrun.dev/guest, but no longer the label. No data depends on this policy, so it
# fails open.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: twinrun-unprotected-migrations
  labels:
    {{- include "twinrun.labels" (list . "") | nindent 4 }}
  {{- include "twinrun.annotations" (list .) }}
spec:
  failurePolicy: Ignore
  paramKind: { apiVersion: kubevirt.io/v1, kind: VirtualMachineInstance }
  matchConstraints:
    resourceRules:
      - apiGroups: [kubevirt.io]
        apiVersions: ["*"]
        resources: [virtualmachineinstancemigrations]
        operations: [CREATE]
  validations:
    - expression: >-
        params.metadata.name != object.spec.?vmiName.orValue('') || !params.metadata.?annotations[?'twinrun.dev/guest'].hasValue()
      messageExpression: >-
        'this VM was started under protection by Twinrun, and cannot be live-migrated until it is restarted: virtctl restart '
        + object.spec.?vmiName.orValue('') + ' -n ' + request.namespace
      reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: twinrun-unprotected-migrations
  labels:
    {{- include "twinrun.labels" (list . "") | nindent 4 }}
  {{- include "twinrun.annotations" (list .) }}
spec:
  policyName: twinrun-unprotected-migrations
  # Without a namespace, these are the instances in the migration's namespace.
  paramRef:
    selector:
      matchExpressions:
        - { key: twinrun.dev/guest, operator: DoesNotExist }
    parameterNotFoundAction: Allow
  validationActions: [Deny]
{{- end }}
