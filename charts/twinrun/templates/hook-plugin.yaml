{{- include "twinrun.prepareValues" . -}}
{{- if eq .Values.hook.mode "Plugin" }}
# The hook as a Plugin of KubeVirt. KubeVirt calls a socket in the launcher's pod and leaves it to the plugin to put a container
# there, which the admission policy does. Both apply only to instances with the label twinrun.dev/hook, which the operator sets in
# this mode: instances that were made in another mode have their hook already.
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
{{- fail "hook.mode is Plugin, and the cluster has no kind MutatingAdmissionPolicy: switch on that feature gate and its API in Kubernetes, or choose another hook.mode (helm template needs --api-versions admissionregistration.k8s.io/v1/MutatingAdmissionPolicy)" }}
{{- end }}
apiVersion: plugin.kubevirt.io/v1alpha1
kind: Plugin
metadata:
  name: twinrun
  labels:
    {{- include "twinrun.labels" (list . "hook") | nindent 4 }}
  annotations:
    # Instances that were started with this Plugin outlive the mode and the chart, and their QEMU aborts at the end of a live
    # migration. While the Plugin is there, the target of such a migration fails: its hook refuses, or it has no hook to ask.
    helm.sh/resource-policy: keep
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    {{- with omit .Values.commonAnnotations "helm.sh/resource-policy" "argocd.argoproj.io/sync-options" }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  # This is evaluated for every instance of the cluster, and an error would keep that instance from starting. So it does not index
  # the labels, which fails for one that is absent.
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
    # One container without limits would take a pod's class Guaranteed away, and with it the guest's dedicated processors. The
    # figures are those that KubeVirt gives its own sidecars.
    - name: limited
      expression: >-
        ['cpu', 'memory'].filter(name, object.spec.containers.exists(container, container.name == 'compute'
        && has(container.resources) && has(container.resources.limits) && name in container.resources.limits))
    - name: limits
      expression: >-
        {?'cpu': optional.ofNonZeroValue('cpu' in variables.limited ? '200m' : ''),
        ?'memory': optional.ofNonZeroValue('memory' in variables.limited ? '64M' : '')}
  mutations:
    # A native sidecar, because KubeVirt does not tell a plugin when QEMU has ended, and an ordinary container would keep the pod.
    # Without KubeVirt's feature gate Plugins the volume is missing, so the pod is refused and no guest starts without the hook.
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
