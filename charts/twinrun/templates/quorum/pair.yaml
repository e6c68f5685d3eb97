{{- include "twinrun.prepareValues" . -}}
{{- if include "twinrun.pairStore" . }}
{{- /*
The pair store: one copy of the records on each of two servers. It uses the host's network and disk, and has no token: the kubelet
retains the mounted certificate and addresses, so the container also restarts while the API server is down.
There is no Service. The operator publishes an EndpointSlice once no other store runs (src/operator/pair-store-controller.ts).
*/}}
{{- $quorum := .Values.quorum }}
{{- $witness := $quorum.witness }}
{{- $s3 := $witness.s3 }}
{{- $resources := $quorum.resources | default dict | deepCopy }}
{{- $limit := ($resources.limits).cpu | default 0 }}
{{- $cpu := $quorum.pair.minCpu }}
{{- if and $limit (include "twinrun.exceeds" (list $cpu $limit)) }}{{ $cpu = $limit }}{{ end }}
{{- /* A missing request defaults to the limit. */}}
{{- if include "twinrun.exceeds" (list $cpu (dig "requests" "cpu" $limit $resources)) }}
  {{- $resources = merge (dict "requests" (dict "cpu" $cpu)) $resources }}
{{- end }}
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: twinrun-quorum
  namespace: {{ .Namespace | quote }}
  labels:
    {{- include "twinrun.labels" (list . "quorum") | nindent 4 }}
  {{- include "twinrun.annotations" (list .) }}
spec:
  # With the label quorum, the anti-affinity of a previous store's pods would delay these pods by up to five minutes.
  selector:
    matchLabels:
      {{- include "twinrun.selector" "pair-store" | nindent 6 }}
  # A pod that stops hands over to the other one, which is replaced only when its peer has rejoined.
  updateStrategy:
    type: RollingUpdate
    rollingUpdate: { maxSurge: 0, maxUnavailable: 1 }
  minReadySeconds: 5
  template:
    metadata:
      labels:
        {{- include "twinrun.labels" (list . "pair-store" $quorum.podLabels) | nindent 8 }}
      {{- with $quorum.podAnnotations }}
      annotations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      serviceAccountName: twinrun-quorum
      automountServiceAccountToken: false
      enableServiceLinks: false
      priorityClassName: {{ $quorum.priorityClassName | quote }}
      hostNetwork: true
      # The host's resolver, because the cluster's may have failed with the other server.
      dnsPolicy: Default
      {{- include "twinrun.pullSecrets" . | nindent 6 }}
      # The kubelet creates the host directory for root, and does not relabel it for SELinux.
      securityContext:
        runAsUser: 0
        seLinuxOptions: { type: spc_t }
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: quorum
          image: {{ include "twinrun.image" (list . .Values.image) | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args:
            - src/main/quorum.ts
            - --listen=[::]:{{ int $quorum.pair.port }}
            - --store=pair:/var/lib/twinrun-pair
            - --node=$(NODE_NAME)
            - --pair-file=/etc/twinrun/pair/servers.json
            {{- if eq $witness.kind "quorum" }}
            - {{ printf "--witness=quorum:%s" $witness.endpoint | quote }}
            {{- else if eq $witness.kind "s3" }}
            - {{ printf "--witness=s3:%s/%s/%s" (trimSuffix "/" $s3.endpoint) $s3.bucket $s3.prefix | trimSuffix "/" | quote }}
            - --witness-s3-region={{ $s3.region }}
            - --witness-s3-access-key-id-file=/etc/twinrun/s3/accessKeyId
            - --witness-s3-secret-access-key-file=/etc/twinrun/s3/secretAccessKey
            {{- if $s3.caSecret }}
            - --witness-s3-ca=/etc/twinrun/s3-ca/ca.crt
            {{- end }}
            {{- if not $s3.pathStyle }}
            - --witness-s3-virtual-host
            {{- end }}
            {{- else }}
            - --witness=none
            {{- end }}
            - --ca=/etc/twinrun/tls/ca.crt
            - --cert=/etc/twinrun/tls/tls.crt
            - --key=/etc/twinrun/tls/tls.key
            - --health-directory=/run/twinrun
            - --log-level={{ $quorum.logLevel }}
          env:
            - name: NODE_NAME
              valueFrom: { fieldRef: { fieldPath: spec.nodeName } }
            {{- with $quorum.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          {{- with $quorum.extraEnvFrom }}
          envFrom:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          ports:
            - { name: quorum, containerPort: {{ int $quorum.pair.port }} }
          readinessProbe:
            {{- include "twinrun.probe" "ready" | nindent 12 }}
          livenessProbe:
            {{- include "twinrun.probe" "alive" | nindent 12 }}
            periodSeconds: 30
          resources:
            {{- toYaml $resources | nindent 12 }}
          securityContext:
            {{- include "twinrun.containerSecurity" . | nindent 12 }}
          volumeMounts:
            - { name: run, mountPath: /run/twinrun }
            - { name: records, mountPath: /var/lib/twinrun-pair }
            - { name: tls, mountPath: /etc/twinrun/tls, readOnly: true }
            - { name: servers, mountPath: /etc/twinrun/pair, readOnly: true }
            {{- if eq $witness.kind "s3" }}
            - { name: s3, mountPath: /etc/twinrun/s3, readOnly: true }
            {{- if $s3.caSecret }}
            - { name: s3-ca, mountPath: /etc/twinrun/s3-ca, readOnly: true }
            {{- end }}
            {{- end }}
            {{- with $quorum.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - name: run
          emptyDir: { medium: Memory, sizeLimit: 1Mi }
        - name: records
          hostPath: { path: {{ $quorum.pair.directory | quote }}, type: DirectoryOrCreate }
        # The operator creates these two. On a new installation, the pod waits for them.
        - name: tls
          secret: { secretName: twinrun-quorum-tls, defaultMode: 0400 }
        - name: servers
          configMap: { name: twinrun-pair-store, items: [{ key: servers.json, path: servers.json }] }
        {{- if eq $witness.kind "s3" }}
        - name: s3
          secret:
            secretName: {{ $s3.credentialsSecret | quote }}
            defaultMode: 0400
            items: [{ key: accessKeyId, path: accessKeyId }, { key: secretAccessKey, path: secretAccessKey }]
        {{- if $s3.caSecret }}
        - name: s3-ca
          secret: { secretName: {{ $s3.caSecret | quote }}, items: [{ key: ca.crt, path: ca.crt }] }
        {{- end }}
        {{- end }}
        {{- with $quorum.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      # A server holds its copy whatever its taints.
      tolerations:
        - { operator: Exists }
      {{- with $quorum.nodeSelector }}
      nodeSelector:
        {{- toYaml . | nindent 8 }}
      {{- end }}
{{- end }}
