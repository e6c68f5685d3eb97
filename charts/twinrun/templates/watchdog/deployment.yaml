{{- include "twinrun.prepareValues" . -}}
{{- if .Values.watchdog.enabled }}
{{- $watchdog := .Values.watchdog }}
# Watchdog configuration: see docs/reference/config-files.md.
apiVersion: v1
kind: ConfigMap
metadata:
  name: twinrun-watchdog
  namespace: {{ .Namespace | quote }}
  labels:
    {{- include "twinrun.labels" (list . "watchdog") | nindent 4 }}
  {{- include "twinrun.annotations" (list .) }}
data:
  watchdog.yaml: |
    {{- include "twinrun.watchdogConfig" . | nindent 4 }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: twinrun-watchdog
  namespace: {{ .Namespace | quote }}
  labels:
    {{- include "twinrun.labels" (list . "watchdog") | nindent 4 }}
  {{- include "twinrun.annotations" (list .) }}
spec:
  replicas: 1
  selector:
    matchLabels:
      {{- include "twinrun.selector" "watchdog" | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "twinrun.labels" (list . "watchdog" $watchdog.podLabels) | nindent 8 }}
      annotations:
        # The watchdog reads its configuration only at startup.
        checksum/config: {{ include "twinrun.watchdogConfig" . | sha256sum }}
        {{- with $watchdog.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      priorityClassName: {{ $watchdog.priorityClassName | quote }}
      {{- include "twinrun.pullSecrets" . | nindent 6 }}
      securityContext:
        {{- include "twinrun.podSecurity" . | nindent 8 }}
      containers:
        - name: watchdog
          image: {{ include "twinrun.image" (list . .Values.image) | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args:
            # src/main/start.sh explains these Node.js flags.
            - --optimize-for-size
            - --max-semi-space-size=1
            - --v8-pool-size=1
            - --liftoff-only
            - src/main/watchdog.ts
            - --config=/etc/twinrun/watchdog/watchdog.yaml
          {{- with $watchdog.extraEnv }}
          env:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          {{- with $watchdog.extraEnvFrom }}
          envFrom:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          ports:
            - { name: watchdog, containerPort: 7700 }
            - { name: metrics, containerPort: 9443 }
          readinessProbe:
            {{- include "twinrun.probe" "ready" | nindent 12 }}
          livenessProbe:
            {{- include "twinrun.probe" "alive" | nindent 12 }}
            periodSeconds: 30
          resources:
            {{- toYaml $watchdog.resources | nindent 12 }}
          securityContext:
            {{- include "twinrun.containerSecurity" . | nindent 12 }}
          volumeMounts:
            - { name: run, mountPath: /run/twinrun }
            - { name: state, mountPath: /var/lib/twinrun-watchdog }
            - { name: config, mountPath: /etc/twinrun/watchdog, readOnly: true }
            - { name: tls, mountPath: /etc/twinrun/tls, readOnly: true }
            {{- if $watchdog.secret }}
            - { name: secret, mountPath: /etc/twinrun/secret, readOnly: true }
            {{- end }}
            {{- with $watchdog.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - name: run
          emptyDir: { medium: Memory, sizeLimit: 1Mi }
        # After rescheduling, the watchdog recovers its state from Alertmanager.
        - name: state
          emptyDir: { sizeLimit: 64Mi }
        - name: config
          configMap: { name: twinrun-watchdog }
        # Created by the operator. On a new installation, the pod waits for it.
        - name: tls
          secret: { secretName: twinrun-watchdog-tls, defaultMode: 0440 }
        {{- if $watchdog.secret }}
        - name: secret
          secret: { secretName: {{ $watchdog.secret | quote }}, defaultMode: 0440 }
        {{- end }}
        {{- with $watchdog.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- include "twinrun.scheduling" (list "watchdog" $watchdog "preferControlPlane") | nindent 6 }}
---
apiVersion: v1
kind: Service
metadata:
  name: twinrun-watchdog
  namespace: {{ .Namespace | quote }}
  labels:
    {{- include "twinrun.labels" (list . "watchdog") | nindent 4 }}
  {{- include "twinrun.annotations" (list .) }}
spec:
  selector:
    {{- include "twinrun.selector" "watchdog" | nindent 4 }}
  ports:
    - { name: watchdog, port: 7700, targetPort: watchdog }
{{- end }}
