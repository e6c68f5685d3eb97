{{- include "twinrun.prepareValues" . -}}
{{- if eq .Values.hook.mode "Plugin" }}
# Installs the hook as a KubeVirt Plugin. KubeVirt calls a socket in the launcher pod, and the admission policy injects the
# container that serves it. Both apply only to VMIs labeled twinrun.dev/hook; VMIs created in other modes already have a hook.
{{- $policies := "" }}
{{- range list "v1alpha1" "v1beta1" "v1" }}
{{- if $.Capabilities.APIVersions.Has (printf "admissionregistration.k8s.io/%s/MutatingAdmissionPolicy" .) }}
{{- $policies = printf "admissionregistration.k8s.io/%s" . }}
{{- end }}
{{- end }}
{{- if not (.Capabilities.APIVersions.Has "plugin.kubevirt.io/v1alpha1/Plugin") }}
{{- fail "hook.mode is Plugin, and the cluster has no kind Plugin: upgrade KubeVirt to 1.9 or later, or choose another hook.mode (helm template needs --api-versions plugin.kubevirt.io/v1alpha1/Plugin)" }}
{{- end }}
{{- if not $policies }}
{{- fail "hook.mode is Plugin, and the cluster has no kind MutatingAdmissionPolicy: enable that feature gate and its API in Kubernetes, or choose another hook.mode (helm template needs --api-versions admissionregistration.k8s.io/v1/MutatingAdmissionPolicy)" }}
{{- end }}
apiVersion: plugin.kubevirt.io/v1alpha1
kind: Plugin
metadata:
  name: twinrun
  labels:
    {{- include "twinrun.labels" (list . "hook") | nindent 4 }}
  # VMIs started with this Plugin can outlive the chart, and their QEMU aborts at the end of a live migration. Retaining the
  # Plugin makes such a migration fail early on the target, where the hook rejects it or is missing.
  {{- include "twinrun.retainedAnnotations" (list .) }}
spec:
  # Evaluated for every VMI in the cluster, and an error would prevent that VMI from starting. Do not index the labels, which
  # fails for a missing key.
  condition: '"twinrun.dev/hook" in vmi.Labels'
  failureStrategy: Fail
  domainHooks:
    - sidecar:
        socketPath: /var/run/kubevirt-plugin/twinrun/hook.sock
  mutatingAdmissionPolicies:
    - name: twinrun-hook
---
apiVersion: {{ $policies }}
kind: MutatingAdmissionPolicy
metadata:
  name: twinrun-hook
  labels:
    {{- include "twinrun.labels" (list . "hook") | nindent 4 }}
  {{- include "twinrun.annotations" (list .) }}
spec:
  failurePolicy: Fail
  reinvocationPolicy: Never
  matchConstraints:
    objectSelector:
      matchLabels:
        kubevirt.io: virt-launcher
      matchExpressions:
        - { key: twinrun.dev/hook, operator: Exists }
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        resources: [pods]
        operations: [CREATE]
  matchConditions:
    - name: has-no-hook-yet
      expression: "!object.spec.?initContainers.orValue([]).exists(container, container.name == 'twinrun-hook')"
  variables:
    # A container without limits would cost the pod its Guaranteed QoS class, and the VM its dedicated CPUs. The values match
    # KubeVirt's own sidecars.
    - name: limited
      expression: >-
        ['cpu', 'memory'].filter(name, object.spec.containers.exists(container, container.name == 'compute'
        && has(container.resources) && has(container.resources.limits) && name in container.resources.limits))
    - name: limits
      expression: >-
        {?'cpu': optional.ofNonZeroValue('cpu' in variables.limited ? '200m' : ''),
        ?'memory': optional.ofNonZeroValue('memory' in variables.limited ? '64M' : '')}
  mutations:
    # A native sidecar, because plugins are not notified when QEMU exits, and an ordinary container would keep the pod alive.
    # Without the Plugins feature gate the volume is missing and the pod is rejected, so no VM starts without the hook.
    - patchType: JSONPatch
      jsonPatch:
        expression: >-
          (has(object.spec.initContainers) ? [] : [JSONPatch{op: 'add', path: '/spec/initContainers', value: []}]) +
          [JSONPatch{op: 'add', path: '/spec/initContainers/-', value: Object.spec.initContainers{
            name: 'twinrun-hook',
            image: {{ include "twinrun.image" (list . .Values.hook.image) | toJson }},
            imagePullPolicy: {{ .Values.hook.image.pullPolicy | default "IfNotPresent" | toJson }},
            args: ['--plugin'],
            restartPolicy: 'Always',
            resources: Object.spec.initContainers.resources{
              limits: variables.limits,
              requests: {'cpu': 'cpu' in variables.limited ? '200m' : '5m', 'memory': '64M'}
            },
            securityContext: Object.spec.initContainers.securityContext{
              runAsUser: 107,
              runAsGroup: 107,
              runAsNonRoot: true,
              allowPrivilegeEscalation: false,
              capabilities: Object.spec.initContainers.securityContext.capabilities{drop: ['ALL']},
              seccompProfile: Object.spec.initContainers.securityContext.seccompProfile{type: 'RuntimeDefault'}
            },
            volumeMounts: [Object.spec.initContainers.volumeMounts{
              name: 'kubevirt-plugin-sockets',
              mountPath: '/var/run/kubevirt-plugin/twinrun',
              subPath: 'twinrun'
            }]
          }}]
---
apiVersion: {{ $policies }}
kind: MutatingAdmissionPolicyBinding
metadata:
  name: twinrun-hook
  labels:
    {{- include "twinrun.labels" (list . "hook") | nindent 4 }}
  {{- include "twinrun.annotations" (list .) }}
spec:
  policyName: twinrun-hook
{{- end }}
