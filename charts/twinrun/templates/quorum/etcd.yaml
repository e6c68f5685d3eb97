{{- include "twinrun.prepareValues" . -}}
{{- if include "twinrun.ownEtcd" . }}
{{- /*
  Three members, each a StatefulSet of its own with a Service of its own: they and the quorum know each other by the Services'
  addresses, which kubelet puts into the environment (TWINRUN_ETCD_0_SERVICE_HOST ...). With names a failover would wait for the
  cluster's DNS, which may be on the node that was lost.

  The operator writes both Secrets, signed by an authority that signs nothing else, so that a node's certificate opens no etcd:
  twinrun-etcd-tls (ca.crt, tls.crt, tls.key; the Services' addresses as subjectAltName; server and client), and
  twinrun-etcd-client-tls (the same keys; for the quorum).
*/}}
{{- $etcd := merge (pick .Values.quorum "nodeSelector" "tolerations") .Values.quorum.etcd }}
{{- if and .Release.IsInstall (lookup "v1" "Node" "" "") }}
{{- if lt (len (lookup "v1" "Node" "" "").items) 3 }}
{{- fail "quorum.store=etcd needs three nodes, and the cluster has fewer: set quorum.store=lease, or name an etcd of your own in quorum.etcd.endpoints" }}
{{- end }}
{{- end }}
{{- $members := list }}
{{- range $index := until 3 }}
{{- $members = append $members (printf "twinrun-etcd-%d=https://$(TWINRUN_ETCD_%d_SERVICE_HOST):2380" $index $index) }}
{{- end }}
{{- range $index := until 3 }}
{{- $name := printf "twinrun-etcd-%d" $index }}
{{- $address := printf "$(TWINRUN_ETCD_%d_SERVICE_HOST)" $index }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  namespace: {{ $.Namespace | quote }}
  labels:
    {{- include "twinrun.labels" (list $ "etcd") | nindent 4 }}
  {{- include "twinrun.annotations" (list $) }}
spec:
  # A member has to be found before it can become ready.
  publishNotReadyAddresses: true
  selector:
    {{- include "twinrun.selector" "etcd" | nindent 4 }}
    twinrun.dev/etcd-member: {{ $index | quote }}
  ports:
    - { name: clients, port: 2379, targetPort: clients }
    - { name: peers, port: 2380, targetPort: peers }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  namespace: {{ $.Namespace | quote }}
  labels:
    {{- include "twinrun.labels" (list $ "etcd") | nindent 4 }}
    twinrun.dev/etcd-member: {{ $index | quote }}
  {{- include "twinrun.annotations" (list $) }}
spec:
  replicas: 1
  serviceName: {{ $name }}
  # Kubernetes would replace all three at once, for it does not know that they are one: the operator evicts one after the other.
  updateStrategy: { type: OnDelete }
  selector:
    matchLabels:
      {{- include "twinrun.selector" "etcd" | nindent 6 }}
      twinrun.dev/etcd-member: {{ $index | quote }}
  template:
    metadata:
      labels:
        {{- include "twinrun.labels" (list $ "etcd") | nindent 8 }}
        twinrun.dev/etcd-member: {{ $index | quote }}
    spec:
      serviceAccountName: twinrun-etcd
      automountServiceAccountToken: false
      priorityClassName: {{ $.Values.quorum.priorityClassName | quote }}
      {{- include "twinrun.pullSecrets" $ | nindent 6 }}
      securityContext:
        {{- include "twinrun.podSecurity" $ | nindent 8 }}
      containers:
        - name: etcd
          image: {{ include "twinrun.image" (list $ $etcd.image) | quote }}
          imagePullPolicy: {{ $etcd.image.pullPolicy }}
          command:
            - etcd
            - --name={{ $name }}
            - --data-dir=/var/lib/etcd/data
            - {{ printf "--initial-cluster=%s" (join "," $members) | quote }}
            - --initial-cluster-token=twinrun
            - --listen-peer-urls=https://0.0.0.0:2380
            - --initial-advertise-peer-urls=https://{{ $address }}:2380
            - --listen-client-urls=https://0.0.0.0:2379
            - --advertise-client-urls=https://{{ $address }}:2379
            - --cert-file=/etc/twinrun/tls/tls.crt
            - --key-file=/etc/twinrun/tls/tls.key
            - --trusted-ca-file=/etc/twinrun/tls/ca.crt
            - --client-cert-auth
            - --peer-cert-file=/etc/twinrun/tls/tls.crt
            - --peer-key-file=/etc/twinrun/tls/tls.key
            - --peer-trusted-ca-file=/etc/twinrun/tls/ca.crt
            - --peer-client-cert-auth
            - --heartbeat-interval={{ int $etcd.heartbeatMs }}
            - --election-timeout={{ int $etcd.electionMs }}
            # A member that comes back does not make the others choose again.
            - --pre-vote=true
            # Records are small and few; what they were before is nobody's question.
            - --auto-compaction-mode=revision
            - --auto-compaction-retention=1000
            - --quota-backend-bytes=268435456
          env:
            # A member calls from the address of its pod, which no certificate can know. The second is the name up to 3.5.
            - { name: ETCD_PEER_SKIP_CLIENT_SAN_VERIFICATION, value: "true" }
            - { name: ETCD_EXPERIMENTAL_PEER_SKIP_CLIENT_SAN_VERIFICATION, value: "true" }
            {{- with $etcd.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          {{- with $etcd.extraEnvFrom }}
          envFrom:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          ports:
            - { name: clients, containerPort: 2379 }
            - { name: peers, containerPort: 2380 }
          readinessProbe:
            tcpSocket: { port: clients }
          livenessProbe:
            tcpSocket: { port: peers }
            periodSeconds: 30
            failureThreshold: 4
          resources:
            {{- toYaml $etcd.resources | nindent 12 }}
          securityContext:
            {{- include "twinrun.containerSecurity" $ | nindent 12 }}
          volumeMounts:
            - { name: data, mountPath: /var/lib/etcd }
            - { name: tls, mountPath: /etc/twinrun/tls, readOnly: true }
            {{- with $etcd.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - name: tls
          secret: { secretName: twinrun-etcd-tls, defaultMode: 0440 }
        {{- with $etcd.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- include "twinrun.scheduling" (list "etcd" $etcd "requireApart" "preferControlPlane") | nindent 6 }}
  volumeClaimTemplates:
    - metadata:
        name: data
        labels:
          {{- include "twinrun.selector" "etcd" | nindent 10 }}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $etcd.storageClassName }}
        storageClassName: {{ . | quote }}
        {{- end }}
        resources: { requests: { storage: {{ $etcd.storageSize }} } }
{{- end }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: twinrun-etcd
  namespace: {{ .Namespace | quote }}
  labels:
    {{- include "twinrun.labels" (list . "etcd") | nindent 4 }}
  {{- include "twinrun.annotations" (list .) }}
spec:
  maxUnavailable: 1
  # One that never becomes ready must not keep its replacement away.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      {{- include "twinrun.selector" "etcd" | nindent 6 }}
{{- end }}
