{{- include "twinrun.prepareValues" . -}}
{{- if .Values.admissionPolicies.enabled }}
# Denies live migration, which would cause split brain: QEMU would move to another node while the standby takes over. Evaluated
# for each GuestPair.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: twinrun-guest-migrations
  labels:
    {{- include "twinrun.labels" (list . "") | nindent 4 }}
  {{- include "twinrun.annotations" (list .) }}
spec:
  failurePolicy: {{ .Values.admissionPolicies.lookupFailurePolicy }}
  paramKind: { apiVersion: twinrun.dev/v1alpha1, kind: GuestPair }
  matchConstraints:
    resourceRules:
      - apiGroups: [kubevirt.io]
        apiVersions: ["*"]
        resources: [virtualmachineinstancemigrations]
        operations: [CREATE]
  validations:
    - expression: >-
        !params.spec.sides.exists(side, side.vmi.namespace == request.namespace && side.vmi.name == object.spec.?vmiName.orValue(''))
      messageExpression: >-
        'VirtualMachineInstance ' + object.spec.?vmiName.orValue('') + ' is protected by Twinrun and cannot be live-migrated: '
        + 'annotate its ProtectedVM with twinrun.dev/switchover-to=NODE to move the VM to its other node'
      reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: twinrun-guest-migrations
  labels:
    {{- include "twinrun.labels" (list . "") | nindent 4 }}
  {{- include "twinrun.annotations" (list .) }}
spec:
  policyName: twinrun-guest-migrations
  paramRef:
    namespace: {{ .Namespace | quote }}
    selector: {}
    parameterNotFoundAction: Allow
  validationActions: [Deny]
{{- end }}
