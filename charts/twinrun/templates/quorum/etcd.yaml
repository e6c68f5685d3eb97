{{- include "twinrun.prepareValues" . -}}
{{- if include "twinrun.ownEtcd" . }}
{{- /*
Three etcd members, each with its own StatefulSet and Service. They are addressed by Service IP, from the environment
(TWINRUN_ETCD_0_SERVICE_HOST and so on), because cluster DNS may have failed with the node.
The operator creates two Secrets with ca.crt, tls.crt and tls.key: twinrun-etcd-tls (server and client, with the Service IPs as
subjectAltName) and twinrun-etcd-client-tls (for the quorum). They use a dedicated CA, so node certificates cannot access etcd.
*/}}
{{- $etcd := merge (pick .Values.quorum "nodeSelector" "tolerations") .Values.quorum.etcd }}
{{- if and .Release.IsInstall (lookup "v1" "Node" "" "") }}
{{- if lt (len (lookup "v1" "Node" "" "").items) 3 }}
{{- fail "quorum.store=etcd needs three nodes, and the cluster has fewer: set quorum.store=pair on two nodes (docs/guides/pair-store.md), or specify an external etcd in quorum.etcd.endpoints" }}
{{- end }}
{{- end }}
{{- $family := include "twinrun.etcdIpFamily" . }}
{{- $members := list }}
{{- range $index := until 3 }}
{{- $members = append $members (printf "twinrun-etcd-%d=https://%s:2380" $index (include "twinrun.etcdHost" (list $family $index))) }}
{{- end }}
{{- range $index := until 3 }}
{{- $name := printf "twinrun-etcd-%d" $index }}
{{- $address := include "twinrun.etcdHost" (list $family $index) }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  namespace: {{ $.Namespace | quote }}
  labels:
    {{- include "twinrun.labels" (list $ "etcd") | nindent 4 }}
  # The members store each other's addresses on their volumes, which outlast a pruning. A new Service would have another one.
  {{- include "twinrun.unprunedAnnotations" (list $) }}
spec:
  # A member must be reachable before it can become ready.
  publishNotReadyAddresses: true
  # The members' URLs depend on it. If the cluster rejects this family, set quorum.etcd.ipFamily.
  ipFamilies: [{{ $family }}]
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
  # Kubernetes would update all three StatefulSets at once, so the operator evicts the members one at a time.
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
            # For etcd, 0.0.0.0 includes IPv6.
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
            # A rejoining member does not trigger an election.
            - --pre-vote=true
            # Records are small and few, and their history is not needed.
            - --auto-compaction-mode=revision
            - --auto-compaction-retention=1000
            - --quota-backend-bytes=268435456
          env:
            # Members connect from pod IPs, which the certificate cannot list. Only this name works from etcd 3.4 to 3.6.
            # etcd 3.6 exits if it also gets the name without EXPERIMENTAL_, which 3.7 needs.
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
    # The API server adds the type, and Argo CD would report that as drift.
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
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
  # An unready member must not block its own replacement.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      {{- include "twinrun.selector" "etcd" | nindent 6 }}
{{- end }}
