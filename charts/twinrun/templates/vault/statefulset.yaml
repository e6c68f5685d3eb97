{{- if .Values.vault.enabled }}
{{- $vault := .Values.vault }}
# The vault's configuration; src/recovery/api/vault-config.ts says what each field means. It takes up a change within two minutes.
apiVersion: v1
kind: ConfigMap
metadata:
  name: twinrun-vault
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "twinrun.labels" (list . "vault") | nindent 4 }}
data:
  vault.yaml: |
    listen: { host: 0.0.0.0, port: 7443 }
    metrics: { host: 0.0.0.0, port: 9443 }
    directory: /var/lib/twinrun-vault/points
    runDirectory: /run/twinrun
    tls:
      certPath: /etc/twinrun/tls/tls.crt
      keyPath: /etc/twinrun/tls/tls.key
      caPath: /etc/twinrun/tls/ca.crt
    operators: [twinrun]
    sites:
      {{- toYaml $vault.sites | nindent 6 }}
    retention:
      {{- toYaml $vault.retention | nindent 6 }}
    lockedFor: {{ $vault.lockedFor }}
    verify:
      {{- toYaml $vault.verify | nindent 6 }}
    tests:
      {{- toYaml $vault.tests | nindent 6 }}
    {{- if $vault.encryptionSecret }}
    encryptionKeyPath: /etc/twinrun/encryption/key
    {{- end }}
    {{- if $vault.copies }}
    copies:
      accessKeyIdPath: /etc/twinrun/copies/accessKeyId
      secretAccessKeyPath: /etc/twinrun/copies/secretAccessKey
      {{- toYaml $vault.copies | nindent 6 }}
    {{- end }}
    logLevel: {{ $vault.logLevel }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: twinrun-vault
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "twinrun.labels" (list . "vault") | nindent 4 }}
spec:
  # Two would write to the same points.
  replicas: 1
  serviceName: twinrun-vault
  selector:
    matchLabels:
      {{- include "twinrun.selector" "vault" | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "twinrun.labels" (list . "vault") | nindent 8 }}
        {{- with $vault.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- with $vault.podAnnotations }}
      annotations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      # A merge of points that is under way is finished or undone.
      terminationGracePeriodSeconds: 60
      priorityClassName: {{ $vault.priorityClassName }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets:
        {{- range . }}
        - name: {{ . }}
        {{- end }}
      {{- end }}
      securityContext:
        {{- include "twinrun.podSecurity" . | nindent 8 }}
        # A volume with many points is not walked through at each start.
        fsGroupChangePolicy: OnRootMismatch
      containers:
        - name: vault
          image: {{ include "twinrun.image" (list . $vault.image) }}
          imagePullPolicy: {{ $vault.image.pullPolicy }}
          args:
            - src/main/vault.ts
            - --config=/etc/twinrun/vault/vault.yaml
          ports:
            - { name: vault, containerPort: 7443 }
            - { name: metrics, containerPort: 9443 }
          readinessProbe:
            {{- include "twinrun.probe" "ready" | nindent 12 }}
          livenessProbe:
            {{- include "twinrun.probe" "alive" | nindent 12 }}
            periodSeconds: 30
            # After a loss of power it looks through its points first.
            initialDelaySeconds: 60
            failureThreshold: 10
          resources:
            {{- toYaml $vault.resources | nindent 12 }}
          securityContext:
            {{- include "twinrun.containerSecurity" . | nindent 12 }}
          volumeMounts:
            - { name: points, mountPath: /var/lib/twinrun-vault }
            - { name: run, mountPath: /run/twinrun }
            - { name: tmp, mountPath: /tmp }
            - { name: config, mountPath: /etc/twinrun/vault, readOnly: true }
            - { name: tls, mountPath: /etc/twinrun/tls, readOnly: true }
            {{- if $vault.encryptionSecret }}
            - { name: encryption, mountPath: /etc/twinrun/encryption, readOnly: true }
            {{- end }}
            {{- if $vault.copiesSecret }}
            - { name: copies, mountPath: /etc/twinrun/copies, readOnly: true }
            {{- end }}
      volumes:
        - name: run
          emptyDir: { medium: Memory, sizeLimit: 16Mi }
        - name: tmp
          emptyDir: {}
        - name: config
          configMap: { name: twinrun-vault }
        # Written by the operator: the vault of a new installation starts when it is there.
        - name: tls
          secret: { secretName: twinrun-vault-tls, defaultMode: 0440 }
        {{- if $vault.encryptionSecret }}
        - name: encryption
          secret: { secretName: {{ $vault.encryptionSecret }}, defaultMode: 0440 }
        {{- end }}
        {{- if $vault.copiesSecret }}
        - name: copies
          secret: { secretName: {{ $vault.copiesSecret }}, defaultMode: 0440 }
        {{- end }}
      {{- with $vault.nodeSelector }}
      nodeSelector:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with $vault.tolerations }}
      tolerations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
  # It stays when the chart is removed: recovery points are what is left of other sites.
  volumeClaimTemplates:
    - metadata:
        name: points
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $vault.storageClassName }}
        storageClassName: {{ . }}
        {{- end }}
        resources: { requests: { storage: {{ $vault.storageSize }} } }
---
# Other sites connect to it.
apiVersion: v1
kind: Service
metadata:
  name: twinrun-vault
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "twinrun.labels" (list . "vault") | nindent 4 }}
  {{- with $vault.service.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ $vault.service.type }}
  selector:
    {{- include "twinrun.selector" "vault" | nindent 4 }}
  ports:
    - name: vault
      port: 7443
      targetPort: vault
      {{- with $vault.service.nodePort }}
      nodePort: {{ . }}
      {{- end }}
{{- end }}
