{{- include "twinrun.prepareValues" . -}}
{{- if .Values.admissionPolicies.enabled }}
# Deleting a protected VirtualMachine removes only one replica. This policy warns of that, for the deletions that
# twinrun-vm-deletion does not deny. The operator guards the last copy.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: twinrun-machine-deletion
  labels:
    {{- include "twinrun.labels" (list . "") | nindent 4 }}
  {{- include "twinrun.annotations" (list .) }}
spec:
  failurePolicy: Ignore
  matchConstraints:
    resourceRules:
      - apiGroups: [kubevirt.io]
        apiVersions: ["*"]
        resources: [virtualmachines]
        operations: [DELETE]
  validations:
    - expression: oldObject == null || !oldObject.metadata.?annotations[?'twinrun.dev/original'].hasValue()
      message: >-
        this VirtualMachine is protected, and the VM may continue on its second replica: to delete that too, annotate its
        ProtectedVM with twinrun.dev/discard-disks=true and delete it
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: twinrun-machine-deletion
  labels:
    {{- include "twinrun.labels" (list . "") | nindent 4 }}
  {{- include "twinrun.annotations" (list .) }}
spec:
  policyName: twinrun-machine-deletion
  validationActions: [Warn]
{{- end }}
