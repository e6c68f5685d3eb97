{{- include "twinrun.prepareValues" . -}}
{{- $agent := .Values.agent }}
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: twinrun-agent
  namespace: {{ .Namespace | quote }}
  labels:
    {{- include "twinrun.labels" (list . "agent") | nindent 4 }}
  {{- include "twinrun.annotations" (list .) }}
spec:
  selector:
    matchLabels:
      {{- include "twinrun.selector" "agent" | nindent 6 }}
  # The operator ends outdated agents: one node at a time, and only while every guest has both sides.
  updateStrategy:
    {{- if $agent.surge }}
    # Each node gets its next agent at once. That is not ready until the one before it has ended, so Kubernetes leaves a ready one.
    type: RollingUpdate
    rollingUpdate: { maxSurge: 100%, maxUnavailable: 0 }
    {{- else }}
    type: OnDelete
    {{- end }}
  template:
    metadata:
      labels:
        {{- include "twinrun.labels" (list . "agent" $agent.podLabels) | nindent 8 }}
      {{- with $agent.podAnnotations }}
      annotations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      serviceAccountName: twinrun-agent
      priorityClassName: {{ $agent.priorityClassName | quote }}
      # Replication has its own links, and guests' QEMU are found among the processes of the node.
      hostNetwork: true
      hostPID: true
      dnsPolicy: ClusterFirstWithHostNet
      terminationGracePeriodSeconds: {{ add (div (int $agent.handOverTimeoutMs) 1000) 20 }}
      {{- include "twinrun.pullSecrets" . | nindent 6 }}
      initContainers:
        # Tries what works on this node. Doctor and placement read the result from its termination message.
        - name: node-probe
          image: {{ include "twinrun.image" (list . .Values.image) | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          # The agent has to start even if the probe throws, or is missing from the image of an earlier release.
          args: [--eval, "import('./src/main/node-probe.ts').catch(console.error)"]
          # The agent's ports are named here, where Prometheus finds them and the scheduler does not reserve them: a node would take
          # no second pod that reserves the same ports.
          ports:
            - { name: heartbeat, containerPort: {{ int $agent.heartbeatPort }} }
            - { name: metrics, containerPort: {{ int $agent.metricsPort }} }
          resources:
            {{- toYaml $agent.resources | nindent 12 }}
          # Not privileged, so that it gets the node's default seccomp profile, as a launcher does. It attaches to its own child as
          # an engine attaches to QEMU, for which hardened nodes require SYS_PTRACE.
          securityContext:
            runAsUser: 0
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL], add: [SYS_PTRACE] }
      containers:
        - name: agent
          image: {{ include "twinrun.image" (list . .Values.image) | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args:
            - src/main/agent.ts
            - --assignments=kubernetes
            - --node=$(NODE_NAME)
            - --namespace=$(POD_NAMESPACE)
            - --run-directory=/run/twinrun
            - --state-directory=/var/lib/twinrun
            {{- if .Values.quorum.install }}
            - --quorum-service=twinrun-quorum
            {{- end }}
            {{- range .Values.quorum.externalEndpoints }}
            - --quorum={{ . }}
            {{- end }}
            - --heartbeat-port={{ int $agent.heartbeatPort }}
            - --metrics=0.0.0.0:{{ int $agent.metricsPort }}
            {{- range $agent.uplinks }}
            - {{ printf "--uplink=%s" . | quote }}
            {{- end }}
            {{- with include "twinrun.watchdogFlags" . }}
            {{- . | nindent 12 }}
            {{- end }}
            - --stop-timeout-ms={{ int $agent.handOverTimeoutMs }}
            - --log-level={{ $agent.logLevel }}
            - --successor
            - --started-link=/tmp/started
            - --unready-file=/tmp/unready
          env:
            - name: NODE_NAME
              valueFrom: { fieldRef: { fieldPath: spec.nodeName } }
            - name: POD_NAMESPACE
              valueFrom: { fieldRef: { fieldPath: metadata.namespace } }
            {{- with $agent.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          {{- with $agent.extraEnvFrom }}
          envFrom:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          # The pod is ready from here on. A successor may have to wait for its turn for days.
          startupProbe:
            exec: { command: [test, -e, /tmp/started] }
            periodSeconds: 2
            timeoutSeconds: 10
            failureThreshold: 100000000
          # Only for a rollback to the first release, whose operator replaces an agent that is not ready. The limits are wide, because
          # in an upgrade Kubernetes itself ends an outdated agent that is not ready.
          readinessProbe:
            exec: { command: [test, "!", -e, /tmp/unready] }
            periodSeconds: 10
            timeoutSeconds: 60
            failureThreshold: 2
          livenessProbe:
            tcpSocket: { port: {{ int $agent.metricsPort }} }
            periodSeconds: 20
            # Ending an agent costs its guests a copy.
            failureThreshold: 9
          resources:
            {{- toYaml $agent.resources | nindent 12 }}
          # The memory of another user's QEMU, its sockets and its files: nothing less lets it in. The only such container.
          securityContext:
            privileged: true
            runAsUser: 0
            readOnlyRootFilesystem: true
          volumeMounts:
            - { name: run, mountPath: /run/twinrun }
            - { name: state, mountPath: /var/lib/twinrun }
            - { name: tmp, mountPath: /tmp }
            - { name: pod-logs, mountPath: /var/log/pods, readOnly: true }
            - { name: cgroups, mountPath: /host/cgroup }
            - { name: recovery, mountPath: /etc/twinrun/recovery, readOnly: true }
            {{- with $agent.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        # What the next agent has to know of the guests that run on while this one is replaced. Gone when the node boots, like they.
        - name: run
          hostPath: { path: {{ $agent.runDirectory | quote }}, type: DirectoryOrCreate }
        - name: state
          hostPath: { path: {{ $agent.stateDirectory | quote }}, type: DirectoryOrCreate }
        # Not to read them: kubelet names each pod's directory after the pod, and so the agent tells whose a QEMU is.
        - name: pod-logs
          hostPath: { path: {{ $agent.podLogsDirectory | quote }} }
        # The limit on a guest's processors is in the control groups of its pod, which this container's own mount may not show.
        # The guard of a live protection joins those groups, so that it outlives this container.
        - name: cgroups
          hostPath: { path: /sys/fs/cgroup, type: Directory }
        # Certificates for vaults of recovery points. The operator makes the Secret with the first DRPolicy, or for a vault.
        - name: recovery
          secret: { secretName: twinrun-recovery-credentials, optional: true, defaultMode: 256 }
        - name: tmp
          emptyDir: { medium: Memory, sizeLimit: 16Mi }
        {{- with $agent.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- include "twinrun.scheduling" (list "agent" $agent) | nindent 6 }}
