# Made of charts/twinrun by make generate, with the values it has: change it there.
---
# Source: twinrun/templates/agent/reservation.yaml
# With the cluster's default class, a placeholder might preempt a VM.
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata:
  name: twinrun-reservation
  labels:
    app.kubernetes.io/component: reservation
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
value: 0
preemptionPolicy: Never
---
# Source: twinrun/templates/network-policies.yaml
# Any source, because agents use the host network. Clients need a certificate or, for the console, a token.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: twinrun-operator
  namespace: "twinrun"
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: twinrun
      app.kubernetes.io/component: operator
  policyTypes: [Ingress]
  ingress:
    - ports:
        - { port: 9443, protocol: TCP }
        - { port: 10250, protocol: TCP }
---
# Source: twinrun/templates/network-policies.yaml
# Any source, because agents use the host network. Clients need a certificate or, for the console, a token.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: twinrun-quorum
  namespace: "twinrun"
  labels:
    app.kubernetes.io/component: quorum
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: twinrun
      app.kubernetes.io/component: quorum
  policyTypes: [Ingress]
  ingress:
    - ports:
        - { port: 7000, protocol: TCP }
---
# Source: twinrun/templates/network-policies.yaml
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: twinrun-etcd
  namespace: "twinrun"
  labels:
    app.kubernetes.io/component: etcd
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: twinrun
      app.kubernetes.io/component: etcd
  policyTypes: [Ingress, Egress]
  ingress:
    - from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: twinrun
              app.kubernetes.io/component: quorum
      ports:
        - { port: 2379, protocol: TCP }
    - from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: twinrun
              app.kubernetes.io/component: etcd
      ports:
        - { port: 2380, protocol: TCP }
        # A starting member checks its peers' versions on this port.
        - { port: 2379, protocol: TCP }
  egress:
    - to:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: twinrun
              app.kubernetes.io/component: etcd
      ports:
        - { port: 2380, protocol: TCP }
        - { port: 2379, protocol: TCP }
---
# Source: twinrun/templates/priority-quota.yaml
apiVersion: v1
kind: ResourceQuota
metadata:
  name: twinrun-priority
  namespace: "twinrun"
  labels:
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
spec:
  hard: { pods: 1G }
  scopeSelector:
    matchExpressions:
      - { scopeName: PriorityClass, operator: In, values: ["system-cluster-critical","system-node-critical"] }
---
# Source: twinrun/templates/operator/deployment.yaml
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: twinrun-operator
  namespace: "twinrun"
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: twinrun
      app.kubernetes.io/component: operator
---
# Source: twinrun/templates/quorum/deployment.yaml
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: twinrun-quorum
  namespace: "twinrun"
  labels:
    app.kubernetes.io/component: quorum
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: twinrun
      app.kubernetes.io/component: quorum
---
# Source: twinrun/templates/quorum/etcd.yaml
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: twinrun-etcd
  namespace: "twinrun"
  labels:
    app.kubernetes.io/component: etcd
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
spec:
  maxUnavailable: 1
  # An unready member must not block its own replacement.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      app.kubernetes.io/name: twinrun
      app.kubernetes.io/component: etcd
---
# Source: twinrun/templates/agent/rbac.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: twinrun-agent
  namespace: "twinrun"
  labels:
    app.kubernetes.io/component: agent
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
---
# Source: twinrun/templates/operator/rbac.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: twinrun-operator
  namespace: "twinrun"
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
---
# Source: twinrun/templates/quorum/rbac.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: twinrun-quorum
  namespace: "twinrun"
  labels:
    app.kubernetes.io/component: quorum
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
---
# Source: twinrun/templates/quorum/rbac.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: twinrun-etcd
  namespace: "twinrun"
  labels:
    app.kubernetes.io/component: etcd
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
---
# Source: twinrun/templates/monitoring/dashboard.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: twinrun-dashboard
  namespace: "twinrun"
  labels:
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
    grafana_dashboard: "1"
  annotations:
    kustomize.toolkit.fluxcd.io/substitute: disabled
data:
  twinrun.json: |
    {
      "title": "Twinrun",
      "uid": "twinrun",
      "tags": ["twinrun"],
      "timezone": "browser",
      "schemaVersion": 39,
      "version": 1,
      "refresh": "10s",
      "time": {
        "from": "now-1h",
        "to": "now"
      },
      "templating": {
        "list": [
          {
            "name": "datasource",
            "type": "datasource",
            "query": "prometheus",
            "label": "Data source"
          },
          {
            "name": "cluster",
            "type": "query",
            "label": "Cluster",
            "multi": true,
            "includeAll": true,
            "allValue": ".*",
            "current": {
              "text": "All",
              "value": "$__all"
            },
            "refresh": 2,
            "datasource": {
              "type": "prometheus",
              "uid": "${datasource}"
            },
            "query": {
              "query": "label_values(twinrun_agent_info, cluster)",
              "refId": "cluster"
            }
          },
          {
            "name": "guest",
            "type": "query",
            "label": "VM",
            "multi": true,
            "includeAll": true,
            "allValue": ".*",
            "refresh": 2,
            "datasource": {
              "type": "prometheus",
              "uid": "${datasource}"
            },
            "query": {
              "query": "label_values(twinrun_guest_role{cluster=~\"$cluster\"}, guest)",
              "refId": "guest"
            }
          }
        ]
      },
      "panels": [
        {
          "id": 1,
          "title": "VMs with a standby in sync",
          "type": "stat",
          "datasource": {
            "type": "prometheus",
            "uid": "${datasource}"
          },
          "gridPos": {
            "x": 0,
            "y": 0,
            "w": 6,
            "h": 4
          },
          "fieldConfig": {
            "defaults": {
              "unit": "short"
            },
            "overrides": []
          },
          "options": {},
          "targets": [
            {
              "refId": "A",
              "expr": "count(twinrun_guest_condition{cluster=~\"$cluster\",type=\"InSync\",status=\"True\"} * on (cluster, guest, instance) group_left () (twinrun_guest_role{cluster=~\"$cluster\",role=\"primary\"} == 1) == 1) or vector(0)",
              "legendFormat": ""
            }
          ]
        },
        {
          "id": 2,
          "title": "Unprotected VMs",
          "type": "stat",
          "datasource": {
            "type": "prometheus",
            "uid": "${datasource}"
          },
          "gridPos": {
            "x": 6,
            "y": 0,
            "w": 6,
            "h": 4
          },
          "fieldConfig": {
            "defaults": {
              "unit": "short"
            },
            "overrides": []
          },
          "options": {},
          "targets": [
            {
              "refId": "A",
              "expr": "(count(twinrun_guest_condition{cluster=~\"$cluster\",type=\"InSync\",status=\"True\"} * on (cluster, guest, instance) group_left () (twinrun_guest_role{cluster=~\"$cluster\",role=\"primary\"} == 1) == 0) or vector(0)) + (count(max by (cluster, guest) (twinrun_protected_vm_running{cluster=~\"$cluster\"}) == 0) or vector(0))",
              "legendFormat": ""
            }
          ]
        },
        {
          "id": 3,
          "title": "Failovers in the last day",
          "type": "stat",
          "datasource": {
            "type": "prometheus",
            "uid": "${datasource}"
          },
          "gridPos": {
            "x": 12,
            "y": 0,
            "w": 6,
            "h": 4
          },
          "fieldConfig": {
            "defaults": {
              "unit": "short"
            },
            "overrides": []
          },
          "options": {},
          "targets": [
            {
              "refId": "A",
              "expr": "sum(increase(twinrun_takeovers_total{cluster=~\"$cluster\"}[1d])) or vector(0)",
              "legendFormat": ""
            }
          ]
        },
        {
          "id": 4,
          "title": "Agents up",
          "type": "stat",
          "datasource": {
            "type": "prometheus",
            "uid": "${datasource}"
          },
          "gridPos": {
            "x": 18,
            "y": 0,
            "w": 6,
            "h": 4
          },
          "fieldConfig": {
            "defaults": {
              "unit": "short"
            },
            "overrides": []
          },
          "options": {},
          "targets": [
            {
              "refId": "A",
              "expr": "count(twinrun_agent_info{cluster=~\"$cluster\"}) or vector(0)",
              "legendFormat": ""
            }
          ]
        },
        {
          "id": 5,
          "title": "Added output latency",
          "type": "timeseries",
          "datasource": {
            "type": "prometheus",
            "uid": "${datasource}"
          },
          "gridPos": {
            "x": 0,
            "y": 4,
            "w": 12,
            "h": 8
          },
          "fieldConfig": {
            "defaults": {
              "unit": "s"
            },
            "overrides": []
          },
          "options": {},
          "targets": [
            {
              "refId": "A",
              "expr": "twinrun_added_latency_seconds{cluster=~\"$cluster\",guest=~\"$guest\",quantile=\"0.5\"}",
              "legendFormat": "{{guest}} p50 {{cluster}}"
            },
            {
              "refId": "B",
              "expr": "twinrun_added_latency_seconds{cluster=~\"$cluster\",guest=~\"$guest\",quantile=\"0.99\"}",
              "legendFormat": "{{guest}} p99 {{cluster}}"
            }
          ]
        },
        {
          "id": 6,
          "title": "Checkpoint pause",
          "type": "timeseries",
          "datasource": {
            "type": "prometheus",
            "uid": "${datasource}"
          },
          "gridPos": {
            "x": 12,
            "y": 4,
            "w": 12,
            "h": 8
          },
          "fieldConfig": {
            "defaults": {
              "unit": "s"
            },
            "overrides": []
          },
          "options": {},
          "targets": [
            {
              "refId": "A",
              "expr": "twinrun_checkpoint_phase_seconds{cluster=~\"$cluster\",guest=~\"$guest\",phase=\"pause\",quantile=\"0.5\"}",
              "legendFormat": "{{guest}} p50 {{cluster}}"
            },
            {
              "refId": "B",
              "expr": "twinrun_checkpoint_phase_seconds{cluster=~\"$cluster\",guest=~\"$guest\",phase=\"pause\",quantile=\"0.99\"}",
              "legendFormat": "{{guest}} p99 {{cluster}}"
            }
          ]
        },
        {
          "id": 7,
          "title": "Checkpoints",
          "type": "timeseries",
          "datasource": {
            "type": "prometheus",
            "uid": "${datasource}"
          },
          "gridPos": {
            "x": 0,
            "y": 12,
            "w": 12,
            "h": 8
          },
          "fieldConfig": {
            "defaults": {
              "unit": "hertz"
            },
            "overrides": []
          },
          "options": {},
          "targets": [
            {
              "refId": "A",
              "expr": "twinrun_checkpoints_per_second{cluster=~\"$cluster\",guest=~\"$guest\"}",
              "legendFormat": "{{guest}} {{cluster}}"
            }
          ]
        },
        {
          "id": 8,
          "title": "Dirty pages per checkpoint",
          "type": "timeseries",
          "datasource": {
            "type": "prometheus",
            "uid": "${datasource}"
          },
          "gridPos": {
            "x": 12,
            "y": 12,
            "w": 12,
            "h": 8
          },
          "fieldConfig": {
            "defaults": {
              "unit": "short"
            },
            "overrides": []
          },
          "options": {},
          "targets": [
            {
              "refId": "A",
              "expr": "twinrun_checkpoint_dirty_pages{cluster=~\"$cluster\",guest=~\"$guest\",quantile=\"0.5\"}",
              "legendFormat": "{{guest}} {{cluster}}"
            }
          ]
        },
        {
          "id": 9,
          "title": "Replication throughput",
          "type": "timeseries",
          "datasource": {
            "type": "prometheus",
            "uid": "${datasource}"
          },
          "gridPos": {
            "x": 0,
            "y": 20,
            "w": 12,
            "h": 8
          },
          "fieldConfig": {
            "defaults": {
              "unit": "Bps"
            },
            "overrides": []
          },
          "options": {},
          "targets": [
            {
              "refId": "A",
              "expr": "sum by (cluster, guest, kind) (rate(twinrun_sent_bytes_total{cluster=~\"$cluster\",guest=~\"$guest\"}[1m]))",
              "legendFormat": "{{guest}} {{kind}} {{cluster}}"
            }
          ]
        },
        {
          "id": 10,
          "title": "Replication lag",
          "type": "timeseries",
          "datasource": {
            "type": "prometheus",
            "uid": "${datasource}"
          },
          "gridPos": {
            "x": 12,
            "y": 20,
            "w": 12,
            "h": 8
          },
          "fieldConfig": {
            "defaults": {
              "unit": "s"
            },
            "overrides": []
          },
          "options": {},
          "targets": [
            {
              "refId": "A",
              "expr": "twinrun_replication_lag_seconds{cluster=~\"$cluster\",guest=~\"$guest\"}",
              "legendFormat": "{{guest}} {{cluster}}"
            }
          ]
        },
        {
          "id": 11,
          "title": "Standby sync progress",
          "type": "timeseries",
          "datasource": {
            "type": "prometheus",
            "uid": "${datasource}"
          },
          "gridPos": {
            "x": 0,
            "y": 28,
            "w": 12,
            "h": 8
          },
          "fieldConfig": {
            "defaults": {
              "unit": "percentunit"
            },
            "overrides": []
          },
          "options": {},
          "targets": [
            {
              "refId": "A",
              "expr": "twinrun_sync_ratio{cluster=~\"$cluster\",guest=~\"$guest\"}",
              "legendFormat": "{{guest}} on {{node}} {{cluster}}"
            },
            {
              "refId": "B",
              "expr": "twinrun_disk_sync_ratio{cluster=~\"$cluster\",guest=~\"$guest\"}",
              "legendFormat": "{{guest}} {{disk}} on {{node}} {{cluster}}"
            }
          ]
        },
        {
          "id": 12,
          "title": "Round-trip time between nodes",
          "type": "timeseries",
          "datasource": {
            "type": "prometheus",
            "uid": "${datasource}"
          },
          "gridPos": {
            "x": 12,
            "y": 28,
            "w": 12,
            "h": 8
          },
          "fieldConfig": {
            "defaults": {
              "unit": "s"
            },
            "overrides": []
          },
          "options": {},
          "targets": [
            {
              "refId": "A",
              "expr": "twinrun_node_link_rtt_seconds{cluster=~\"$cluster\",quantile=\"0.99\"}",
              "legendFormat": "{{node}} to {{peer}}, {{link}} {{cluster}}"
            }
          ]
        },
        {
          "id": 13,
          "title": "Agent and engine memory",
          "type": "timeseries",
          "datasource": {
            "type": "prometheus",
            "uid": "${datasource}"
          },
          "gridPos": {
            "x": 0,
            "y": 36,
            "w": 12,
            "h": 8
          },
          "fieldConfig": {
            "defaults": {
              "unit": "bytes"
            },
            "overrides": []
          },
          "options": {},
          "targets": [
            {
              "refId": "A",
              "expr": "twinrun_process_resident_memory_bytes{cluster=~\"$cluster\"}",
              "legendFormat": "{{process}} {{guest}} on {{node}} {{cluster}}"
            }
          ]
        },
        {
          "id": 14,
          "title": "Agent and engine CPU",
          "type": "timeseries",
          "datasource": {
            "type": "prometheus",
            "uid": "${datasource}"
          },
          "gridPos": {
            "x": 12,
            "y": 36,
            "w": 12,
            "h": 8
          },
          "fieldConfig": {
            "defaults": {
              "unit": "percentunit"
            },
            "overrides": []
          },
          "options": {},
          "targets": [
            {
              "refId": "A",
              "expr": "rate(twinrun_process_cpu_seconds{cluster=~\"$cluster\"}[1m])",
              "legendFormat": "{{process}} {{guest}} on {{node}} {{cluster}}"
            }
          ]
        },
        {
          "id": 15,
          "title": "Probes: 99th percentile and SLO",
          "type": "timeseries",
          "datasource": {
            "type": "prometheus",
            "uid": "${datasource}"
          },
          "gridPos": {
            "x": 0,
            "y": 44,
            "w": 12,
            "h": 8
          },
          "fieldConfig": {
            "defaults": {
              "unit": "s"
            },
            "overrides": []
          },
          "options": {},
          "targets": [
            {
              "refId": "A",
              "expr": "histogram_quantile(0.99, sum by (cluster, namespace, name, probe, le) (rate(twinrun_probe_duration_seconds_bucket{cluster=~\"$cluster\",phase=\"total\"}[5m]))) and on (cluster, namespace, name) twinrun_protected_vm_running{cluster=~\"$cluster\",guest=~\"$guest\"}",
              "legendFormat": "{{namespace}}/{{name}} {{probe}} {{cluster}}"
            },
            {
              "refId": "B",
              "expr": "max by (cluster, namespace, name, probe) (twinrun_probe_objective_seconds{cluster=~\"$cluster\"}) and on (cluster, namespace, name) twinrun_protected_vm_running{cluster=~\"$cluster\",guest=~\"$guest\"}",
              "legendFormat": "{{namespace}}/{{name}} {{probe}} SLO {{cluster}}"
            }
          ]
        },
        {
          "id": 16,
          "title": "Slowdowns: extra time by layer",
          "type": "timeseries",
          "datasource": {
            "type": "prometheus",
            "uid": "${datasource}"
          },
          "gridPos": {
            "x": 12,
            "y": 44,
            "w": 12,
            "h": 8
          },
          "fieldConfig": {
            "defaults": {
              "unit": "s",
              "custom": {
                "fillOpacity": 60,
                "stacking": {
                  "mode": "normal"
                }
              }
            },
            "overrides": []
          },
          "options": {},
          "targets": [
            {
              "refId": "A",
              "expr": "max by (cluster, namespace, name, probe, layer) (twinrun_slowdown_seconds{cluster=~\"$cluster\"}) and on (cluster, namespace, name) twinrun_protected_vm_running{cluster=~\"$cluster\",guest=~\"$guest\"}",
              "legendFormat": "{{namespace}}/{{name}} {{probe}} {{layer}} {{cluster}}"
            }
          ]
        },
        {
          "id": 17,
          "title": "Probes: failed requests",
          "type": "timeseries",
          "datasource": {
            "type": "prometheus",
            "uid": "${datasource}"
          },
          "gridPos": {
            "x": 0,
            "y": 52,
            "w": 12,
            "h": 8
          },
          "fieldConfig": {
            "defaults": {
              "unit": "reqps"
            },
            "overrides": []
          },
          "options": {},
          "targets": [
            {
              "refId": "A",
              "expr": "sum by (cluster, namespace, name, probe, code) (rate(twinrun_probe_failures_total{cluster=~\"$cluster\"}[5m])) and on (cluster, namespace, name) twinrun_protected_vm_running{cluster=~\"$cluster\",guest=~\"$guest\"}",
              "legendFormat": "{{namespace}}/{{name}} {{probe}} {{code}} {{cluster}}"
            }
          ]
        },
        {
          "id": 18,
          "title": "Probes: median of each phase",
          "type": "timeseries",
          "datasource": {
            "type": "prometheus",
            "uid": "${datasource}"
          },
          "gridPos": {
            "x": 12,
            "y": 52,
            "w": 12,
            "h": 8
          },
          "fieldConfig": {
            "defaults": {
              "unit": "s"
            },
            "overrides": []
          },
          "options": {},
          "targets": [
            {
              "refId": "A",
              "expr": "histogram_quantile(0.5, sum by (cluster, namespace, name, probe, phase, le) (rate(twinrun_probe_duration_seconds_bucket{cluster=~\"$cluster\",phase!=\"total\"}[5m]))) and on (cluster, namespace, name) twinrun_protected_vm_running{cluster=~\"$cluster\",guest=~\"$guest\"}",
              "legendFormat": "{{namespace}}/{{name}} {{probe}} {{phase}} {{cluster}}"
            }
          ]
        }
      ]
    }
---
# Source: twinrun/templates/crds.yaml
# Generated from src/api by make generate: change it there.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  labels:
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
  annotations:
    argocd.argoproj.io/compare-options: IgnoreExtraneous
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    helm.sh/resource-policy: keep
    kustomize.toolkit.fluxcd.io/prune: disabled
  name: drpolicies.twinrun.dev
spec:
  group: twinrun.dev
  scope: Cluster
  names:
    kind: DRPolicy
    listKind: DRPolicyList
    plural: drpolicies
    singular: drpolicy
    shortNames:
      - drp
    categories:
      - twinrun
  versions:
    - name: v1alpha1
      served: true
      storage: true
      subresources:
        status: {}
      additionalPrinterColumns:
        - name: Ready
          type: string
          description: Whether VMs can use it.
          jsonPath: .status.conditions[?(@.type=="Ready")].status
        - name: Reachable
          type: string
          description: Whether the nodes reach the vault.
          jsonPath: .status.conditions[?(@.type=="TargetReachable")].status
        - name: Guests
          type: integer
          description: How many VMs use it.
          jsonPath: .status.guests.count
        - name: Fresh
          type: integer
          description: The number of VMs that meet the RPO.
          jsonPath: .status.guests.fresh
        - name: Oldest s
          type: integer
          description: The highest age of any VM's latest recovery point, in seconds.
          jsonPath: .status.oldestPointSeconds
        - name: Objective s
          type: integer
          description: The RPO, in seconds.
          jsonPath: .spec.recoveryPointObjectiveSeconds
        - name: Age
          type: date
          description: Time since the object was created.
          jsonPath: .metadata.creationTimestamp
        - name: Vault
          type: string
          description: The address of the vault.
          jsonPath: .spec.target.endpoint
          priority: 1
        - name: Within %
          type: number
          description: The percentage of the last 30 days in which the RPO was met.
          jsonPath: .status.withinObjectivePercent
          priority: 1
      schema:
        openAPIV3Schema:
          type: object
          description: "A disaster recovery policy: the destination of recovery points, and the RPO."
          required:
            - spec
          properties:
            apiVersion:
              type: string
            kind:
              type: string
            metadata:
              type: object
            spec:
              type: object
              properties:
                target:
                  type: object
                  properties:
                    endpoint:
                      type: string
                      minLength: 1
                      maxLength: 261
                      pattern: ^(\[[0-9a-f:.]+\]|[-a-z0-9.]+):([1-9]\d{0,3}|[1-5]\d{4}|6[0-4]\d{3}|65[0-4]\d\d|655[0-2]\d|6553[0-5])$
                      description: The address of the vault as HOST:PORT. The agents connect to it from their nodes.
                    credentialsSecretRef:
                      type: object
                      properties:
                        name:
                          type: string
                          minLength: 1
                          maxLength: 253
                          pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                          description: The name of the Secret, in the namespace in which Twinrun is installed.
                      required:
                        - name
                      description: A Secret with the certificate of this site (tls.crt), its key (tls.key), and the CA of
                        the vault's certificate (ca.crt).
                  required:
                    - endpoint
                    - credentialsSecretRef
                  description: The vault that stores the recovery points.
                allowedNamespaces:
                  description: "The namespaces whose VMs may begin to use this DRPolicy. VMs that already use it
                    continue. Default: all."
                  maxItems: 1000
                  type: array
                  items:
                    type: string
                    minLength: 1
                    maxLength: 63
                    pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                  x-kubernetes-list-type: set
                recoveryPointObjectiveSeconds:
                  default: 60
                  description: "The recovery point objective (RPO): the maximum age of a VM's latest recovery point,
                    in seconds. A recovery point is crash-consistent across all disks of the VM."
                  type: integer
                  minimum: 5
                  maximum: 86400
                consistency:
                  default: Crash
                  description: "Application: for one recovery point an hour, the guest OS freezes its file systems.
                    This needs qemu-guest-agent. If the freeze fails, the point is still created,
                    and status.disasterRecovery.notFrozen of the ProtectedVM gives the reason.
                    Crash: file systems are never frozen."
                  type: string
                  enum:
                    - Crash
                    - Application
                bandwidth:
                  type: object
                  properties:
                    mibPerSecond:
                      description: "The limit outside of hours, in MiB per second. Default: no limit."
                      type: integer
                      minimum: 1
                      maximum: 1000000
                    hours:
                      description: Time windows with their own limit. The first match applies.
                      minItems: 1
                      maxItems: 16
                      type: array
                      items:
                        type: object
                        properties:
                          from:
                            type: string
                            minLength: 1
                            maxLength: 5
                            pattern: ^([01][0-9]|2[0-3]):[0-5][0-9]$
                            description: When the hours begin, such as 08:00, in timeZone.
                          to:
                            type: string
                            minLength: 1
                            maxLength: 5
                            pattern: ^([01][0-9]|2[0-3]):[0-5][0-9]$
                            description: When they end. If this is earlier than from, they last past midnight.
                          mibPerSecond:
                            type: integer
                            minimum: 1
                            maximum: 1000000
                            description: The limit in these hours, in MiB per second.
                        required:
                          - from
                          - to
                          - mibPerSecond
                        x-kubernetes-validations:
                          - rule: self.from != self.to
                            message: must end at another time than they begin
                            fieldPath: .to
                      x-kubernetes-list-type: atomic
                  x-kubernetes-validations:
                    - rule: has(self.mibPerSecond) || has(self.hours)
                      message: must hold mibPerSecond, hours or both
                  description: "The bandwidth limit to the vault, shared by all VMs of a node. Default: no limit."
                timeZone:
                  description: "The IANA time zone of bandwidth.hours, such as Europe/Berlin. Default: that of the
                    agent's pod, usually UTC."
                  type: string
                  minLength: 1
                  maxLength: 64
                  pattern: ^[A-Z][-+\w]*(\/[A-Z][-+\w]*){0,2}$
                  x-kubernetes-validations:
                    - rule: "!(self in ['Local', 'Factory']) && timestamp('2026-01-01T00:00:00Z').getHours(self) >= 0"
                      message: must be an IANA time zone such as Europe/Berlin
                memory:
                  type: object
                  properties:
                    everyMinutes:
                      type: integer
                      minimum: 1
                      maximum: 1440
                      description: How often a recovery point includes the VM's memory, in minutes.
                  required:
                    - everyMinutes
                  description: "Recovery points from which a VM resumes instead of booting. Only FaultTolerant VMs
                    have them, and only while their standby is in sync. Default: no memory."
                tests:
                  type: object
                  properties:
                    everyDays:
                      type: integer
                      minimum: 1
                      maximum: 365
                      description: The days from one test of a VM to the next.
                  required:
                    - everyDays
                  description: Asks the vault to boot a point of each VM more often than its own schedule requires. A
                    vault whose scheduled tests are turned off runs none.
                whenSuperseded:
                  default: Stop
                  description: "What happens to a VM here after it was started from its recovery points at another
                    site. Stop: it is paused, to prevent split brain. Alert: it keeps running.
                    Either way no more points are sent."
                  type: string
                  enum:
                    - Stop
                    - Alert
              required:
                - target
              description: The destination of recovery points, and the RPO.
            status:
              type: object
              properties:
                observedGeneration:
                  description: The metadata.generation that this status reflects.
                  type: integer
                  minimum: 0
                conditions:
                  description: "Condition types: Ready, Reconciling, Stalled, TargetReachable, RecoveryPointsFresh,
                    StorageSufficient, RecoveryTested, CertificateExpiring."
                  maxItems: 32
                  type: array
                  items:
                    type: object
                    properties:
                      type:
                        type: string
                        minLength: 1
                        maxLength: 316
                        pattern: ^([a-z0-9]([-a-z0-9.]*[a-z0-9])?\/)?[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$
                        description: The type of the condition.
                      status:
                        type: string
                        enum:
                          - "True"
                          - "False"
                          - Unknown
                        description: Whether the condition is true.
                      observedGeneration:
                        description: The metadata.generation to which the condition refers.
                        type: integer
                        minimum: 0
                      lastTransitionTime:
                        type: string
                        format: date-time
                        description: When the status last changed.
                      reason:
                        type: string
                        minLength: 1
                        maxLength: 1024
                        pattern: ^[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?$
                        description: The machine-readable reason.
                      message:
                        type: string
                        maxLength: 32768
                        description: A human-readable message, with the fix if there is one.
                    required:
                      - type
                      - status
                      - lastTransitionTime
                      - reason
                      - message
                  x-kubernetes-list-type: map
                  x-kubernetes-list-map-keys:
                    - type
                certificateEndsAt:
                  description: When this site's certificate expires; absent while there is no usable one.
                  type: string
                  format: date-time
                restoreKey:
                  description: The public key of the operator's restore grants. The vault needs it in the site's
                    `restoreKeys`.
                  type: string
                  minLength: 1
                  maxLength: 128
                guests:
                  description: The VMs with this DRPolicy.
                  type: object
                  properties:
                    count:
                      type: integer
                      minimum: 0
                      description: The number of VMs that use the DRPolicy.
                    fresh:
                      type: integer
                      minimum: 0
                      description: The number of those VMs that meet the RPO.
                  required:
                    - count
                    - fresh
                oldestPointSeconds:
                  description: The highest reported age of any VM's latest recovery point, in seconds. Updated at most
                    every ten seconds; absent while no VM has a recovery point.
                  type: integer
                  minimum: 0
                withinObjectivePercent:
                  description: The percentage of the last 30 days in which the RPO was met, across all VMs. Periods
                    without data are excluded.
                  type: number
                  minimum: 0
                  maximum: 100
              description: The state of the recovery points.
              default:
                observedGeneration: 0
---
# Source: twinrun/templates/crds.yaml
# Generated from src/api by make generate: change it there.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  labels:
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
  annotations:
    argocd.argoproj.io/compare-options: IgnoreExtraneous
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    helm.sh/resource-policy: keep
    kustomize.toolkit.fluxcd.io/prune: disabled
  name: guestpairs.twinrun.dev
spec:
  group: twinrun.dev
  scope: Namespaced
  names:
    kind: GuestPair
    listKind: GuestPairList
    plural: guestpairs
    singular: guestpair
    shortNames:
      - gpair
    categories:
      - twinrun
  versions:
    - name: v1alpha1
      served: true
      storage: true
      subresources:
        status: {}
      additionalPrinterColumns:
        - name: Guest
          type: string
          description: Name of the VM.
          jsonPath: .spec.guest
        - name: Primary
          type: string
          description: Node that runs the VM.
          jsonPath: .status.sides[?(@.role=="primary")].node
        - name: State
          type: string
          description: State of the primary.
          jsonPath: .status.sides[?(@.role=="primary")].state
        - name: Term
          type: integer
          description: Term of the primary.
          jsonPath: .status.sides[?(@.role=="primary")].term
        - name: Standby
          type: string
          description: Node that can take over.
          jsonPath: .status.sides[?(@.role=="standby")].node
        - name: Sync
          type: number
          description: Percent of memory and disks that the standby has.
          jsonPath: .status.sides[?(@.role=="primary")].syncPercent
        - name: Age
          type: date
          description: Time since the object was created.
          jsonPath: .metadata.creationTimestamp
      schema:
        openAPIV3Schema:
          type: object
          description: The configuration for the two agents of a protected VM. Managed by Twinrun; do not edit.
          required:
            - spec
          properties:
            apiVersion:
              type: string
            kind:
              type: string
            metadata:
              type: object
            spec:
              type: object
              properties:
                guest:
                  type: string
                  minLength: 1
                  maxLength: 63
                  pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                  x-kubernetes-validations:
                    - rule: "!self.endsWith('.sock')"
                      message: must not end in .sock, because it names a directory beside a socket
                    - rule: self == oldSelf
                      message: "cannot change: it names the VM's record in the quorum"
                  description: The VM's name for agents, engines and the quorum. It is unique in the cluster and never
                    reused.
                quorum:
                  type: object
                  properties:
                    preferred:
                      minItems: 1
                      maxItems: 4
                      type: array
                      items:
                        type: object
                        properties:
                          host:
                            type: string
                            minLength: 1
                            maxLength: 253
                            description: The host name or IP address.
                          port:
                            type: integer
                            minimum: 1
                            maximum: 65535
                            description: The TCP port.
                        required:
                          - host
                          - port
                      x-kubernetes-list-type: atomic
                      description: Replicas of the VM's initial quorum.
                    alternate:
                      description: Replicas of a second quorum with its own store. The VM's record may be moved there.
                      maxItems: 4
                      type: array
                      items:
                        type: object
                        properties:
                          host:
                            type: string
                            minLength: 1
                            maxLength: 253
                            description: The host name or IP address.
                          port:
                            type: integer
                            minimum: 1
                            maximum: 65535
                            description: The TCP port.
                        required:
                          - host
                          - port
                      x-kubernetes-list-type: atomic
                    inForce:
                      type: string
                      enum:
                        - preferred
                        - alternate
                      description: The desired active quorum. The VM's record determines the actual one; the agents move
                        the record while they reach both quorums.
                  required:
                    - preferred
                    - inForce
                  x-kubernetes-validations:
                    - rule: self.preferred == oldSelf.preferred && (!has(oldSelf.alternate) || (has(self.alternate) &&
                        self.alternate == oldSelf.alternate))
                      message: cannot change, because it stores the VM's record; only an alternate may be added
                  description: Quorums for this VM, instead of the quorum of the installation.
                mode:
                  type: string
                  enum:
                    - FaultTolerant
                    - HighAvailability
                  description: The level of availability.
                roles:
                  type: object
                  properties:
                    term:
                      type: integer
                      minimum: 1
                      maximum: 2147483647
                      description: The term to which the roles apply; 1 for a new VM.
                    primary:
                      type: string
                      minLength: 1
                      maxLength: 63
                      pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                      description: The node that should run the VM in that term; the other node has the standby.
                  required:
                    - term
                    - primary
                  x-kubernetes-validations:
                    - rule: self.term > oldSelf.term || self == oldSelf
                      message: must be meant for a later term than the roles before
                  description: The primary that the operator requests. The quorum's record is authoritative.
                sides:
                  minItems: 2
                  maxItems: 2
                  type: array
                  items:
                    type: object
                    properties:
                      node:
                        type: string
                        minLength: 1
                        maxLength: 63
                        pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        description: The replica's node, as named in its agent's certificate.
                      vmi:
                        type: object
                        properties:
                          namespace:
                            type: string
                            minLength: 1
                            maxLength: 253
                            pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                            description: The namespace of the VMI.
                          name:
                            type: string
                            minLength: 1
                            maxLength: 253
                            pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                            description: The name of the VMI.
                        required:
                          - namespace
                          - name
                        description: The VirtualMachineInstance of this replica.
                      links:
                        minItems: 1
                        maxItems: 8
                        type: array
                        items:
                          type: object
                          properties:
                            name:
                              type: string
                              minLength: 1
                              maxLength: 63
                              pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                              description: The link's name, the same on both replicas.
                            host:
                              type: string
                              minLength: 1
                              maxLength: 253
                              description: The address of this replica's node on the link.
                          required:
                            - name
                            - host
                        x-kubernetes-list-type: atomic
                        description: The replication links. The first one that works carries the data.
                      uplinks:
                        description: "The interfaces of the node over which clients reach the VM. Default: the uplinks in
                          the configuration of the agent, or else the physical ports of the VM's
                          bridges."
                        maxItems: 8
                        type: array
                        items:
                          type: string
                          minLength: 1
                          maxLength: 253
                        x-kubernetes-list-type: set
                      linkMiBPerSecond:
                        description: "The total bandwidth of the node's replication links, in MiB per second, from the
                          node's annotation. VMs that exceed their share are throttled. Default: no
                          throttling."
                        type: number
                        minimum: 0
                    required:
                      - node
                      - vmi
                      - links
                  x-kubernetes-list-type: map
                  x-kubernetes-list-map-keys:
                    - node
                  x-kubernetes-validations:
                    - rule: size(self) != 2 || self[0].links.map(link, link.name) == self[1].links.map(link, link.name)
                      message: must have the same links on both replicas, in the same order
                  description: The two replicas of the VM. The order does not indicate which is the primary.
                intent:
                  default: Protect
                  description: "Protect: maintain both replicas. Release: end protection. The owner continues alone,
                    output is no longer buffered, and the engines exit; the owner's QEMU is not
                    affected."
                  type: string
                  enum:
                    - Protect
                    - Release
                power:
                  type: object
                  properties:
                    state:
                      type: string
                      enum:
                        - Running
                        - ShuttingDown
                        - "Off"
                      description: "ShuttingDown: the end of the primary's VMI ends the VM, instead of causing a failover.
                        Off: no engine or QEMU runs."
                    cycle:
                      type: integer
                      minimum: 0
                      description: The number of starts after a stop. A replica that ended in another cycle starts again.
                    since:
                      description: When the state was requested; absent once the VM runs.
                      type: string
                      format: date-time
                    gracePeriodSeconds:
                      description: The time in seconds that the guest OS has to shut down before it is powered off.
                      type: integer
                      minimum: 0
                    stoppedBy:
                      description: The origin of a stop that is not in the ProtectedVM's spec. It lasts until a start is
                        requested.
                      type: string
                      enum:
                        - GuestOS
                        - VirtualMachine
                    paused:
                      description: Whether it is the operator's task to resume the VM.
                      type: boolean
                    stoppedInstance:
                      description: The VMI's uid in the last accepted stop request of KubeVirt.
                      type: string
                      minLength: 1
                      maxLength: 64
                    virtualMachine:
                      description: "The last seen state of the adopted VirtualMachine. Idle: only a user's request would
                        give it a VMI."
                      type: string
                      enum:
                        - Halted
                        - Idle
                  required:
                    - state
                    - cycle
                  description: The VM's power state; absent if it was never stopped or paused.
                disks:
                  maxItems: 64
                  type: array
                  items:
                    type: string
                    minLength: 1
                    maxLength: 253
                  x-kubernetes-list-type: set
                  description: The replicated disks, by their names in the VirtualMachineInstance. In QEMU the device
                    is called ua-NAME.
                podDisks:
                  description: The disks that are in the VM's pod and not on a volume. They are converted to raw and
                    made equally large on both replicas.
                  maxItems: 64
                  type: array
                  items:
                    type: string
                    minLength: 1
                    maxLength: 253
                  x-kubernetes-list-type: set
                diskSizes:
                  maxItems: 64
                  type: array
                  items:
                    type: object
                    properties:
                      id:
                        type: string
                        minLength: 1
                        maxLength: 253
                        description: The ID of the disk.
                      bytes:
                        type: integer
                        minimum: 1
                        maximum: 70368744177664
                        description: The minimum size. It is rounded up to whole MiB.
                    required:
                      - id
                      - bytes
                  x-kubernetes-list-type: atomic
                  description: Disks to grow while the VM runs. Both replicas need the same sizes.
                port:
                  type: integer
                  minimum: 1
                  maximum: 65535
                  description: The port on which the engines of this VM listen on every link.
                checkpoint:
                  type: object
                  properties:
                    maxAddedLatencyMs:
                      default: 50
                      description: The maximum latency that protection may add to the VM's responses, in milliseconds. To
                        stay within it, the VM is throttled; if that is not enough, the condition
                        LatencyWithinBound is False.
                      type: integer
                      minimum: 1
                      maximum: 60000
                    minIntervalMs:
                      description: "The shortest time between two checkpoints, in milliseconds. Default: none, but a busy
                        VM runs for a few times the length of its pause."
                      type: integer
                      minimum: 1
                      maximum: 60000
                    maxIntervalMs:
                      default: 1000
                      description: "The longest time between two checkpoints, in milliseconds: an idle VM has a checkpoint
                        this often."
                      type: integer
                      minimum: 1
                      maximum: 60000
                    resyncMiBPerSecond:
                      description: "The bandwidth limit for resyncing a standby, in MiB per second. Default: no limit.
                        While the VM writes to its disks, the resync runs at most half of the time."
                      type: integer
                      minimum: 1
                      maximum: 100000
                    maxSlowdownPercent:
                      description: "The maximum throttling of a VM that dirties memory faster than it can be replicated,
                        in percent of its run time. If that is not enough, the VM continues
                        unprotected, and the reason of the condition InSync is NotConverging.
                        Default: no limit while the VM is protected, and 95 during a resync."
                      type: integer
                      minimum: 0
                      maximum: 95
                    verifyEvery:
                      description: "How often the standby's memory and disks are verified against the running primary,
                        such as 24h, 7d or 2w. Memory that differs is copied again. Disks that
                        differ are both kept until you choose one. Default: 7d."
                      type: string
                      minLength: 1
                      maxLength: 16
                      pattern: ^([1-9][0-9]?w|([1-9][0-9]*[mhd])+)$
                    verifyOnSchedule:
                      description: "If false, the standby is verified only on request (kubectl twinrun verify), or if it
                        may be stale. Default: true."
                      type: boolean
                    durableCommits:
                      description: "If true, clients see nothing until the standby has received all earlier disk writes
                        and has made the flushed ones durable. Writes then do not wait for the
                        standby, and after a blackout either host boots the VM. A change briefly
                        interrupts the protection. Default: true."
                      type: boolean
                  x-kubernetes-validations:
                    - rule: "(has(self.minIntervalMs) ? self.minIntervalMs : 5) <= self.maxIntervalMs"
                      message: must not be greater than maxIntervalMs
                      fieldPath: .minIntervalMs
                  description: The frequency and limits of checkpoints, which send the VM's state to the standby.
                failover:
                  type: object
                  properties:
                    detectionTimeoutMs:
                      default: 500
                      type: integer
                      minimum: 50
                      maximum: 60000
                      description: "How long all links must be silent before the other replica is considered failed, in
                        milliseconds. Default: 500 in FaultTolerant, 2000 in HighAvailability. Any
                        value turns off the host probes, which detect a failed host earlier."
                    probeHosts:
                      description: If true, a failed host or link is detected before the timeout.
                      type: boolean
                  description: Failure detection settings.
                fullResync:
                  description: Any change of this value triggers a full resync.
                  type: string
                  minLength: 1
                  maxLength: 253
                verify:
                  description: Any change of this value triggers a verification of the standby.
                  type: string
                  minLength: 1
                  maxLength: 253
                recovery:
                  type: object
                  properties:
                    policy:
                      type: string
                      minLength: 1
                      maxLength: 63
                      pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                      description: The DRPolicy. The credentials for the vault have its name in the agent's files.
                    vault:
                      type: object
                      properties:
                        host:
                          type: string
                          minLength: 1
                          maxLength: 253
                          description: The host name or IP address.
                        port:
                          type: integer
                          minimum: 1
                          maximum: 65535
                          description: The TCP port.
                      required:
                        - host
                        - port
                      description: Where the vault listens.
                    objectiveSeconds:
                      type: integer
                      minimum: 5
                      maximum: 86400
                      description: The RPO, in seconds.
                    bandwidth:
                      type: object
                      properties:
                        mibPerSecond:
                          description: "The limit outside of hours, in MiB per second. Default: no limit."
                          type: integer
                          minimum: 1
                          maximum: 1000000
                        hours:
                          description: Time windows with their own limit. The first match applies.
                          minItems: 1
                          maxItems: 16
                          type: array
                          items:
                            type: object
                            properties:
                              from:
                                type: string
                                minLength: 1
                                maxLength: 5
                                pattern: ^([01][0-9]|2[0-3]):[0-5][0-9]$
                                description: When the hours begin, such as 08:00, in timeZone.
                              to:
                                type: string
                                minLength: 1
                                maxLength: 5
                                pattern: ^([01][0-9]|2[0-3]):[0-5][0-9]$
                                description: When they end. If this is earlier than from, they last past midnight.
                              mibPerSecond:
                                type: integer
                                minimum: 1
                                maximum: 1000000
                                description: The limit in these hours, in MiB per second.
                            required:
                              - from
                              - to
                              - mibPerSecond
                            x-kubernetes-validations:
                              - rule: self.from != self.to
                                message: must end at another time than they begin
                                fieldPath: .to
                          x-kubernetes-list-type: atomic
                      x-kubernetes-validations:
                        - rule: has(self.mibPerSecond) || has(self.hours)
                          message: must hold mibPerSecond, hours or both
                      description: "The bandwidth limit to the vault, shared by all VMs of a node. Default: no limit."
                    timeZone:
                      description: The time zone of bandwidth.hours, from the DRPolicy.
                      type: string
                      minLength: 1
                      maxLength: 64
                    consistency:
                      description: "Application: file systems are frozen for one point per hour. From the DRPolicy.
                        Default: Crash."
                      type: string
                      enum:
                        - Crash
                        - Application
                    group:
                      description: NAMESPACE/NAME of the failover group, whose VMs have recovery points of one instant.
                      type: string
                      minLength: 1
                      maxLength: 317
                    memory:
                      type: object
                      properties:
                        everyMinutes:
                          type: integer
                          minimum: 1
                          maximum: 1440
                          description: How often a recovery point includes the VM's memory, in minutes.
                      required:
                        - everyMinutes
                      description: "Recovery points from which a VM resumes instead of booting. Only FaultTolerant VMs
                        have them, and only while their standby is in sync. Default: no memory."
                    tests:
                      type: object
                      properties:
                        everyDays:
                          type: integer
                          minimum: 1
                          maximum: 365
                          description: The days from one test of a VM to the next.
                      required:
                        - everyDays
                      description: Asks the vault to boot a point of each VM more often than its own schedule requires. A
                        vault whose scheduled tests are turned off runs none.
                    whenSuperseded:
                      default: Stop
                      description: What happens to the VM here while another site runs it, as set in the DRPolicy.
                      type: string
                      enum:
                        - Stop
                        - Alert
                    guest:
                      type: object
                      properties:
                        uid:
                          type: string
                          minLength: 1
                          maxLength: 63
                          description: The VM's ID at the vault. It stays the same if protection ends and starts again.
                        name:
                          type: string
                          minLength: 1
                          maxLength: 317
                          description: The display name, as NAMESPACE/NAME.
                        machine:
                          type: object
                          properties:
                            processors:
                              type: integer
                              minimum: 1
                              maximum: 65536
                              description: The number of vCPUs.
                            memoryMiB:
                              type: integer
                              minimum: 1
                              maximum: 2147483647
                              description: The memory size.
                            firmware:
                              type: string
                              enum:
                                - BIOS
                                - UEFI
                              description: The firmware type.
                            chipset:
                              type: string
                              enum:
                                - pc
                                - q35
                              description: The QEMU machine type.
                            disks:
                              maxItems: 64
                              type: array
                              items:
                                type: object
                                properties:
                                  id:
                                    type: string
                                    minLength: 1
                                    maxLength: 253
                                    description: The ID of the disk.
                                  bus:
                                    type: string
                                    enum:
                                      - virtio
                                      - sata
                                      - scsi
                                    description: The bus of the disk.
                                required:
                                  - id
                                  - bus
                              x-kubernetes-list-type: atomic
                              description: The VM's disks.
                            nics:
                              maxItems: 64
                              type: array
                              items:
                                type: object
                                properties:
                                  mac:
                                    type: string
                                    minLength: 1
                                    maxLength: 64
                                    description: The MAC address.
                                  model:
                                    type: string
                                    enum:
                                      - virtio
                                      - "e1000"
                                      - e1000e
                                      - rtl8139
                                    description: The device model.
                                required:
                                  - mac
                                  - model
                              x-kubernetes-list-type: atomic
                              description: The VM's network interfaces.
                          required:
                            - processors
                            - memoryMiB
                            - firmware
                            - chipset
                            - disks
                            - nics
                          description: The hardware needed to start the VM from its disks elsewhere. The VM boots from the
                            first disk.
                        manifest:
                          description: The VirtualMachine as JSON, without anything secret. Absent if it is too long.
                          type: string
                          minLength: 1
                          maxLength: 131072
                      required:
                        - uid
                        - name
                        - machine
                      description: The VM's identity and hardware.
                    snapshotTask:
                      type: object
                      properties:
                        id:
                          type: string
                          minLength: 1
                          maxLength: 128
                          description: The ID of the task.
                        action:
                          type: string
                          enum:
                            - Take
                            - Delete
                            - Restore
                          description: The requested action.
                        target:
                          type: string
                          minLength: 1
                          maxLength: 63
                          description: The name of a snapshot. For Restore it can also be the number of a recovery point.
                        step:
                          type: string
                          enum:
                            - Vault
                            - Disks
                          description: "Vault: a request to the vault. Disks: the owner copies its disks, and does not boot
                            the VM."
                        point:
                          description: The number of the target's recovery point, once it is known.
                          type: integer
                          minimum: 0
                        savedAs:
                          description: The snapshot that stores the disks as they were before the restore.
                          type: string
                          minLength: 1
                          maxLength: 63
                        isLastResort:
                          description: True if no replica had a complete copy when the restore was requested. It may then
                            overwrite lost volumes.
                          type: boolean
                        grant:
                          description: "For Restore: the operator's signed permission to read the point, which expires within
                            an hour."
                          type: string
                          minLength: 1
                          maxLength: 4096
                      required:
                        - id
                        - action
                        - target
                        - step
                      description: The snapshot operation in progress.
                    restoredTask:
                      description: The task of a restore that the standby has not received yet. A replica without it does
                        not boot.
                      type: string
                      minLength: 1
                      maxLength: 128
                  required:
                    - policy
                    - vault
                    - objectiveSeconds
                    - guest
                  description: The destination of the VM's recovery points, and the VM's metadata for the vault.
                liveProtection:
                  type: object
                  properties:
                    attempt:
                      type: string
                      minLength: 1
                      maxLength: 63
                      description: Any change of this value starts a new migration attempt.
                    sourceNode:
                      type: string
                      minLength: 1
                      maxLength: 63
                      pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                      description: The replica whose VirtualMachineInstance runs the VM without Twinrun's hook.
                    maxPauseMs:
                      default: 300
                      description: The maximum time in milliseconds for sending the remaining memory while the VM is
                        paused for the switch. A VM with a high dirty rate needs more.
                      type: integer
                      minimum: 10
                      maximum: 60000
                    calledOff:
                      description: Cancels the migration, unless the quorum has already made the target the owner.
                      type: boolean
                  required:
                    - attempt
                    - sourceNode
                  description: Present while the VM migrates from an unprotected VMI to the other replica. No engine
                    runs on a replica until that replica reports Moved, or this field is gone.
              required:
                - guest
                - mode
                - roles
                - sides
                - disks
                - port
                - checkpoint
                - failover
              x-kubernetes-validations:
                - rule: self.sides.exists(side, side.node == self.roles.primary)
                  message: must be the node of a replica
                  fieldPath: .roles.primary
                - rule: has(self.quorum) == has(oldSelf.quorum)
                  message: must keep its quorum, which stores the VM's record
              description: The VM's configuration for both agents.
            status:
              type: object
              properties:
                sides:
                  description: The reports of the agents. The report of a node that was replaced stays until the
                    operator removes it.
                  maxItems: 4
                  type: array
                  items:
                    type: object
                    properties:
                      node:
                        type: string
                        minLength: 1
                        maxLength: 63
                        pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        description: The node whose agent reports.
                      observedGeneration:
                        type: integer
                        minimum: 0
                        description: The metadata.generation that the agent works on.
                      protocol:
                        description: The version of the protocol between engines that this node speaks; absent for version 4
                          of early releases. Engines of different versions do not connect.
                        type: integer
                        minimum: 0
                      reportedAt:
                        type: string
                        format: date-time
                        description: When the agent wrote this report.
                      role:
                        type: string
                        enum:
                          - starting
                          - primary
                          - standby
                          - fenced
                          - ended
                          - released
                        description: "The replica's current role. Ended: the VM is stopped. Released: the VM runs
                          unprotected, as spec.intent requests."
                      state:
                        type: string
                        minLength: 1
                        maxLength: 64
                        description: The state within the role, such as protected or syncing.
                      guestState:
                        type: string
                        enum:
                          - Paused
                          - Asleep
                        description: "Why the VM is not executing on its primary: a user paused it, or it is suspended.
                          Absent while the VM runs."
                      power:
                        type: object
                        properties:
                          state:
                            type: string
                            enum:
                              - Running
                              - ShuttingDown
                              - "Off"
                            description: "ShuttingDown: the end of the primary's VMI ends the VM, instead of causing a failover.
                              Off: no engine or QEMU runs."
                          cycle:
                            type: integer
                            minimum: 0
                            description: The number of starts after a stop. A replica that ended in another cycle starts again.
                        required:
                          - state
                          - cycle
                        description: The spec.power that the agent has applied.
                      resetsCount:
                        description: The VM's resets since this replica's engine started.
                        type: integer
                        minimum: 0
                      livenessFailure:
                        type: object
                        properties:
                          at:
                            type: string
                            format: date-time
                            description: When the probe reached its failure threshold.
                          message:
                            type: string
                            minLength: 1
                            maxLength: 1024
                            description: The result of that attempt.
                        required:
                          - at
                          - message
                        description: Present while the VM fails its liveness probe, until it is reset.
                      term:
                        type: integer
                        minimum: 0
                        description: The term of the quorum's record as last read; 0 before the first read.
                      epoch:
                        type: integer
                        minimum: 0
                        description: The newest checkpoint that this replica took or received.
                      primaryNode:
                        description: The owner in the quorum's record; absent before the first read.
                        type: string
                        minLength: 1
                        maxLength: 63
                        pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                      wantedShape:
                        description: "The kind of QEMU that the agent is waiting for: one that runs the VM (primary), or one
                          that waits for its state (standby). Absent while the agent has the QEMU
                          that it needs."
                        type: string
                        enum:
                          - primary
                          - standby
                      trouble:
                        description: The error that prevents this replica from working, with the fix.
                        type: string
                        minLength: 1
                        maxLength: 1024
                      syncPercent:
                        type: number
                        minimum: 0
                        maximum: 100
                        description: How much of memory and disks the standby has, in percent.
                      resync:
                        description: The resync in progress, if any.
                        type: object
                        properties:
                          leftBytes:
                            type: integer
                            minimum: 0
                            description: How many bytes of memory and disks are still to be copied.
                          secondsLeft:
                            description: The estimated time remaining; absent while that is unknown.
                            type: integer
                            minimum: 0
                        required:
                          - leftBytes
                      lagMs:
                        description: The age of the newest state that the standby has acknowledged, in milliseconds; absent
                          while there is none.
                        type: number
                        minimum: 0
                      outputMode:
                        type: string
                        enum:
                          - open
                          - held
                          - closed
                          - leased
                        description: "The handling of the VM's outgoing packets. Open: sent immediately. Held: buffered
                          until the standby acknowledges. Closed: dropped. Leased: sent immediately
                          while a periodically renewed lease is valid."
                      tracker:
                        description: "The dirty-page tracker, which release 0.5.0 requires: none also stands for dirtyLog.
                          Use tracking.method."
                        type: string
                        enum:
                          - userfaultfd
                          - softDirty
                          - comparison
                          - none
                      tracking:
                        description: How the engine finds dirty pages; absent while no engine reports.
                        type: object
                        properties:
                          method:
                            type: string
                            minLength: 1
                            maxLength: 64
                            description: "The tracker in use: dirtyLog, userfaultfd, softDirty, comparison or none."
                          passedOver:
                            description: The preferred methods of tracking and checkpointing that do not work with this QEMU,
                              each with the reason.
                            maxItems: 8
                            type: array
                            items:
                              type: string
                              minLength: 1
                              maxLength: 1024
                            x-kubernetes-list-type: atomic
                        required:
                          - method
                      disks:
                        maxItems: 64
                        type: array
                        items:
                          type: object
                          properties:
                            id:
                              type: string
                              minLength: 1
                              maxLength: 253
                              description: The ID of the disk.
                            syncPercent:
                              type: number
                              minimum: 0
                              maximum: 100
                              description: The share of the disk that is in sync.
                            dirtyBytes:
                              type: integer
                              minimum: 0
                              description: The amount of data that remains to be copied.
                            bytes:
                              description: The size of the disk; absent without a QEMU whose disks can grow.
                              type: integer
                              minimum: 0
                            growth:
                              description: Why the disk is still smaller than spec.diskSizes requests.
                              type: string
                              minLength: 1
                              maxLength: 1024
                          required:
                            - id
                            - syncPercent
                            - dirtyBytes
                        x-kubernetes-list-type: atomic
                        description: The progress of each disk's copy.
                      links:
                        maxItems: 8
                        type: array
                        items:
                          type: object
                          properties:
                            name:
                              type: string
                              minLength: 1
                              maxLength: 63
                              pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                              description: The name of the link.
                            alive:
                              type: boolean
                              description: Whether the link is up.
                            rttMs:
                              description: The round-trip time.
                              type: number
                              minimum: 0
                            roundTrip:
                              description: The round trip between the agents of the two nodes in the last minute.
                              type: object
                              properties:
                                p50Ms:
                                  type: number
                                  minimum: 0
                                  description: The median.
                                p99Ms:
                                  type: number
                                  minimum: 0
                                  description: The 99th percentile.
                              required:
                                - p50Ms
                                - p99Ms
                            carriesData:
                              description: Whether checkpoints use this link; heartbeats use all links.
                              type: boolean
                          required:
                            - name
                            - alive
                        x-kubernetes-list-type: atomic
                        description: The replication links, with the shortest of the last round trips in milliseconds.
                      cd:
                        description: The CD drive; absent unless the VM runs on this node and has one.
                        type: object
                        properties:
                          claim:
                            description: The UID of the claim whose image is in the drive; absent if that is empty.
                            type: string
                            minLength: 1
                            maxLength: 64
                          request:
                            description: The UID of the claim that the message is about; absent for an ejection.
                            type: string
                            minLength: 1
                            maxLength: 64
                          message:
                            description: Why the requested CD is not in the drive yet.
                            type: string
                            minLength: 1
                            maxLength: 1024
                          isBlocked:
                            description: Whether the change waits for a user.
                            type: boolean
                        x-kubernetes-map-type: atomic
                      clientNetwork:
                        description: How clients reach the VM on this node; absent until the replica has a QEMU.
                        type: object
                        properties:
                          uplinks:
                            maxItems: 16
                            type: array
                            items:
                              type: string
                              minLength: 1
                              maxLength: 253
                            x-kubernetes-list-type: atomic
                            description: The uplinks that the agent watches for the VM.
                          problem:
                            description: Why the uplink of one of the VM's networks cannot be derived.
                            type: string
                            minLength: 1
                            maxLength: 1024
                        required:
                          - uplinks
                      quorums:
                        description: The VM's quorums as seen by this replica, with their latency in milliseconds.
                        maxItems: 2
                        type: array
                        items:
                          type: object
                          properties:
                            seat:
                              type: string
                              enum:
                                - preferred
                                - alternate
                              description: The role of the quorum server.
                            reachable:
                              type: boolean
                              description: Whether the server responds.
                            latencyMs:
                              description: The server's response time.
                              type: number
                              minimum: 0
                            inForce:
                              type: boolean
                              description: Whether this is the active quorum server.
                          required:
                            - seat
                            - reachable
                            - inForce
                        x-kubernetes-list-type: map
                        x-kubernetes-list-map-keys:
                          - seat
                      checkpoint:
                        description: Metrics of recent checkpoints; absent on a replica that takes none.
                        type: object
                        properties:
                          perSecond:
                            type: number
                            minimum: 0
                            description: The checkpoint rate.
                          pause:
                            type: object
                            properties:
                              p50Ms:
                                type: number
                                minimum: 0
                                description: The median.
                              p99Ms:
                                type: number
                                minimum: 0
                                description: The 99th percentile.
                              maxMs:
                                type: number
                                minimum: 0
                                description: The maximum.
                            required:
                              - p50Ms
                              - p99Ms
                              - maxMs
                            description: How long a checkpoint pauses the VM.
                          dirtyPagesP50:
                            type: number
                            minimum: 0
                            description: The median number of dirty pages per checkpoint.
                        required:
                          - perSecond
                          - pause
                          - dirtyPagesP50
                      addedLatency:
                        description: How long the VM's output is buffered; absent on a replica that buffers none.
                        type: object
                        properties:
                          p50Ms:
                            type: number
                            minimum: 0
                            description: The median.
                          p99Ms:
                            type: number
                            minimum: 0
                            description: The 99th percentile.
                          maxMs:
                            type: number
                            minimum: 0
                            description: The maximum.
                        required:
                          - p50Ms
                          - p99Ms
                          - maxMs
                      traffic:
                        description: The traffic on the links; absent before the first measurement.
                        type: object
                        properties:
                          mibPerSecond:
                            type: number
                            minimum: 0
                            description: How much the VM's engine sends over the links, in MiB per second, averaged over ten
                              seconds.
                          nodePeakMiBPerSecond:
                            type: number
                            minimum: 0
                            description: The most that all engines of the node have sent together, in MiB per second.
                          heldToMiBPerSecond:
                            description: The VM's bandwidth share, in MiB per second, while the VM is throttled to it; absent
                              otherwise.
                            type: number
                            minimum: 0
                        required:
                          - mibPerSecond
                          - nodePeakMiBPerSecond
                      override:
                        description: The last manual override of the VM's owner, from the quorum's record.
                        type: object
                        properties:
                          who:
                            type: string
                            minLength: 1
                            maxLength: 253
                            description: The user who requested the override.
                          why:
                            type: string
                            minLength: 1
                            maxLength: 1024
                            description: The reason that the user gave.
                          at:
                            type: string
                            minLength: 1
                            maxLength: 64
                            description: The time of the request.
                          term:
                            type: integer
                            minimum: 0
                            description: The quorum term of the override.
                          basis:
                            description: The generation of the selected replica before the override; absent if it is unknown.
                            type: object
                            properties:
                              term:
                                type: integer
                                minimum: 0
                                description: The term of the quorum's record that the volumes belong to.
                              isOwner:
                                type: boolean
                                description: Whether this replica was the primary in that term.
                              recordVersion:
                                type: integer
                                minimum: 0
                                description: The latest version of the record that the primary was known to have seen.
                              termStartVersion:
                                type: integer
                                minimum: 0
                                description: The first version that the primary saw in that term; 0 if unknown.
                              syncedVersion:
                                type: integer
                                minimum: 0
                                description: The version that last declared the replicas in sync in that term; 0 if none.
                              overrideTerm:
                                type: integer
                                minimum: 0
                                description: The term of the latest override; 0 if there was none.
                            required:
                              - term
                              - isOwner
                              - recordVersion
                              - termStartVersion
                              - syncedVersion
                              - overrideTerm
                        required:
                          - who
                          - why
                          - at
                          - term
                      isRetired:
                        description: True if this standby refuses its primary, because it may have data that the override
                          has discarded.
                        type: boolean
                      conflict:
                        description: Why this replica's generation conflicts with the quorum's record or with its peer;
                          absent if it does not.
                        type: string
                        minLength: 1
                        maxLength: 1024
                      content:
                        type: object
                        properties:
                          state:
                            type: string
                            enum:
                              - Empty
                              - Inconsistent
                              - Consistent
                            description: "Empty: a volume does not have the VM's data, because it is new, was lost, or belongs
                              to something else. Inconsistent: a resync has copied only some blocks.
                              Consistent: the volumes hold the VM as it was at one time. The VM
                              boots only from a Consistent replica."
                          time:
                            description: For a Consistent replica, the last time at which it is known to have had the VM's
                              current data. Otherwise, when the state began. Absent if unknown, and
                              in a ProtectedVM while the replica is current.
                            type: string
                            format: date-time
                          message:
                            description: Why the replica is not Consistent.
                            type: string
                            minLength: 1
                            maxLength: 1024
                          isCleanStop:
                            description: True if the volumes hold the end of a shutdown with both replicas in sync. Either can
                              then start the VM.
                            type: boolean
                          hasAllCommits:
                            description: True for a standby with durable commits while its primary or the quorum confirms that
                              it is in sync. It boots the VM by itself after a blackout.
                            type: boolean
                          isDisputed:
                            description: True if the disks differ from the other replica's, and nothing shows which one is
                              damaged.
                            type: boolean
                          isChecked:
                            description: True if the volumes of a stopped VM were examined before the deletion of its other
                              replica.
                            type: boolean
                          generation:
                            description: How far the VM's history had come when the volumes were last written; absent if they
                              never were.
                            type: object
                            properties:
                              term:
                                type: integer
                                minimum: 0
                                description: The term of the quorum's record that the volumes belong to.
                              isOwner:
                                type: boolean
                                description: Whether this replica was the primary in that term.
                              recordVersion:
                                type: integer
                                minimum: 0
                                description: The latest version of the record that the primary was known to have seen.
                              termStartVersion:
                                type: integer
                                minimum: 0
                                description: The first version that the primary saw in that term; 0 if unknown.
                              syncedVersion:
                                type: integer
                                minimum: 0
                                description: The version that last declared the replicas in sync in that term; 0 if none.
                              overrideTerm:
                                type: integer
                                minimum: 0
                                description: The term of the latest override; 0 if there was none.
                            required:
                              - term
                              - isOwner
                              - recordVersion
                              - termStartVersion
                              - syncedVersion
                              - overrideTerm
                          serial:
                            description: How far the primary had come with its last standby, as this replica knows it; absent
                              while in sync.
                            type: object
                            properties:
                              lineage:
                                type: string
                                minLength: 1
                                maxLength: 253
                                description: The primary's term, override and volumes. Only serials of the same override and volumes
                                  can be compared.
                              serial:
                                type: integer
                                minimum: 0
                                description: Grows while the VM writes to both replicas. It falls if the primary's server is
                                  reverted.
                            required:
                              - lineage
                              - serial
                          volumes:
                            maxItems: 66
                            type: array
                            items:
                              type: object
                              properties:
                                name:
                                  type: string
                                  minLength: 1
                                  maxLength: 253
                                  description: The name of the disk, or firmware.variables or firmware.tpm for the firmware state.
                                id:
                                  description: The identity of the volume; absent until the VM's data is written to it.
                                  type: string
                                  minLength: 1
                                  maxLength: 64
                                state:
                                  type: string
                                  enum:
                                    - Empty
                                    - Inconsistent
                                    - Consistent
                                  description: The state of this volume.
                              required:
                                - name
                                - state
                            x-kubernetes-list-type: atomic
                            description: The replica's persistent, writable volumes.
                        required:
                          - state
                          - volumes
                        description: What the replica's volumes contain; absent while that is unknown.
                      verification:
                        description: The verification of this replica's standby; absent if there was none.
                        type: object
                        properties:
                          percent:
                            description: The progress of the comparison under way, in percent; absent while there is none.
                            type: number
                            minimum: 0
                            maximum: 100
                          isRequired:
                            description: True while the standby may be stale, as after an upgrade from 0.3.0. Switchovers wait
                              for its comparison.
                            type: boolean
                          last:
                            description: The last comparison that was completed.
                            type: object
                            properties:
                              at:
                                type: string
                                format: date-time
                                description: When the comparison ended.
                              epoch:
                                type: integer
                                minimum: 0
                                description: The newest checkpoint that was compared.
                              comparedBytes:
                                type: integer
                                minimum: 0
                                description: How many bytes of memory and disks were compared; of the disks alone if the standby has
                                  no memory of the VM.
                              differingBytes:
                                type: integer
                                minimum: 0
                                description: How many bytes differed at the standby.
                              leftBytes:
                                type: integer
                                minimum: 0
                                description: How many of these bytes still differ. Memory is copied again, but disk data is not.
                              unknownBytes:
                                type: integer
                                minimum: 0
                                description: How many bytes could not be compared, because the VM wrote there all the time.
                              isLoadChecked:
                                description: True if the standby's QEMU was shown to load the VM's device state. A HighAvailability
                                  standby has none.
                                type: boolean
                              asked:
                                description: The value of the annotation twinrun.dev/verify that asked for the comparison; absent if
                                  the schedule did.
                                type: string
                                minLength: 1
                                maxLength: 253
                            required:
                              - at
                              - epoch
                              - comparedBytes
                              - differingBytes
                              - leftBytes
                              - unknownBytes
                          refusal:
                            description: The last comparison that was refused or not completed, if that was later than the last
                              completed one.
                            type: object
                            properties:
                              at:
                                type: string
                                format: date-time
                                description: When the comparison was refused or aborted.
                              message:
                                type: string
                                minLength: 1
                                maxLength: 1024
                                description: Why, with the fix.
                              asked:
                                description: The value of the annotation twinrun.dev/verify that asked for the comparison; absent if
                                  the schedule did.
                                type: string
                                minLength: 1
                                maxLength: 253
                            required:
                              - at
                              - message
                      takeoversCount:
                        type: integer
                        minimum: 0
                        description: The number of failovers to this replica.
                      lastTakeover:
                        description: The last failover to this replica.
                        type: object
                        properties:
                          cause:
                            type: string
                            minLength: 1
                            maxLength: 1024
                            description: The failure, as observed by this replica.
                          at:
                            type: string
                            format: date-time
                            description: When the VM resumed.
                          detectionMs:
                            description: The time from the last contact with the primary until the failover began, in
                              milliseconds; absent if it was not measured.
                            type: integer
                            minimum: 0
                          durationMs:
                            description: How long the VM was paused after the failover began, in milliseconds; absent if it was
                              not measured. Add detectionMs for the whole pause.
                            type: integer
                            minimum: 0
                          term:
                            type: integer
                            minimum: 0
                            description: The term that began with the failover.
                          epoch:
                            type: integer
                            minimum: 0
                            description: The checkpoint from which the VM resumed.
                        required:
                          - cause
                          - at
                          - term
                          - epoch
                      switchoverFailure:
                        type: object
                        properties:
                          outcome:
                            type: string
                            enum:
                              - Aborted
                              - Rebooted
                            description: "Aborted: the VM continued where it was. Rebooted: the VM lost its memory, and booted
                              from its disks."
                          at:
                            type: string
                            format: date-time
                            description: When the switchover failed.
                          term:
                            type: integer
                            minimum: 0
                            description: The term in which the VM continued or booted.
                          message:
                            type: string
                            minLength: 1
                            maxLength: 1024
                            description: What happened.
                          rolesTerm:
                            type: integer
                            minimum: 0
                            description: The value of spec.roles.term at that time, which identifies the request.
                          count:
                            type: integer
                            minimum: 0
                            description: The number of failed switchovers in this term.
                        required:
                          - outcome
                          - at
                          - term
                          - message
                          - rolesTerm
                          - count
                        description: The last switchover that failed on this replica.
                      checksTrials:
                        description: Always true. Release 0.5.0 starts no trial VMI without it.
                        type: boolean
                      checksVolumes:
                        description: Whether the agent can check the volumes of a stopped VM; absent only in a report from
                          before 0.3.0.
                        type: boolean
                      trial:
                        description: The check of the trial VMI that stands for this standby's successor; absent without
                          one.
                        type: object
                        properties:
                          pod:
                            type: string
                            minLength: 1
                            maxLength: 64
                            description: The uid of the trial VMI's pod.
                          outcome:
                            type: string
                            enum:
                              - fits
                              - differs
                              - unknown
                            description: Whether its QEMU could take over the VM.
                          message:
                            type: string
                            minLength: 1
                            maxLength: 1024
                            description: The difference, or why the check could not be made.
                        required:
                          - pod
                          - outcome
                          - message
                      faults:
                        description: Faults of the VM's replicas that this agent has seen, the latest first.
                        maxItems: 16
                        type: array
                        items:
                          type: object
                          properties:
                            node:
                              type: string
                              minLength: 1
                              maxLength: 63
                              pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                              description: The node that the component belongs to.
                            component:
                              type: string
                              minLength: 1
                              maxLength: 300
                              pattern: ^(host|agent|engine|qemu|devices|memory|(disk|link|uplink)\/[^\s]+)$
                              description: "What failed: host, agent, engine, qemu, devices, memory, disk/NAME, link/NAME or
                                uplink/NAME."
                            code:
                              type: string
                              minLength: 1
                              maxLength: 64
                              pattern: ^[A-Z][A-Za-z0-9]*$
                              description: The machine-readable fault code.
                            message:
                              type: string
                              minLength: 1
                              maxLength: 1024
                              description: A human-readable description of the fault.
                            firstAt:
                              type: string
                              format: date-time
                              description: When the fault was seen for the first time.
                            lastAt:
                              type: string
                              format: date-time
                              description: When the fault was seen last.
                            count:
                              type: integer
                              minimum: 0
                              description: How often the fault was seen.
                            repairedAt:
                              description: When the component worked again after the fault; absent while it does not work.
                              type: string
                              format: date-time
                            incidents:
                              maxItems: 16
                              type: array
                              items:
                                type: string
                                format: date-time
                              x-kubernetes-list-type: atomic
                              description: When the fault put the component out of service, within the last hour.
                            done:
                              type: string
                              minLength: 1
                              maxLength: 1024
                              description: The action that Twinrun takes.
                            remedy:
                              type: string
                              minLength: 1
                              maxLength: 1024
                              description: The recommended user action.
                            state:
                              type: string
                              enum:
                                - OutOfService
                                - InService
                              description: Whether the component works, as far as this agent knows.
                          required:
                            - node
                            - component
                            - code
                            - message
                            - firstAt
                            - lastAt
                            - count
                            - incidents
                            - done
                            - remedy
                            - state
                        x-kubernetes-list-type: atomic
                      hardwareFaults:
                        description: This node's hardware faults, the most severe first; absent while there are none.
                        maxItems: 16
                        type: array
                        items:
                          type: object
                          properties:
                            node:
                              type: string
                              minLength: 1
                              maxLength: 63
                              pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                              description: The node that the part belongs to.
                            part:
                              type: string
                              minLength: 1
                              maxLength: 253
                              description: The part as KIND/NAME, with @SLOT where Linux knows the slot.
                            code:
                              type: string
                              minLength: 1
                              maxLength: 64
                              pattern: ^[A-Z][A-Za-z0-9]*$
                              description: The machine-readable fault code.
                            predictsLoss:
                              type: boolean
                              description: Whether the fault predicts the loss of the node or of its data. If not, it only needs
                                attention.
                            message:
                              type: string
                              minLength: 1
                              maxLength: 1024
                              description: A human-readable description of the fault.
                            since:
                              type: string
                              format: date-time
                              description: When the fault began.
                            remedy:
                              type: string
                              minLength: 1
                              maxLength: 1024
                              description: The recommended user action.
                          required:
                            - node
                            - part
                            - code
                            - predictsLoss
                            - message
                            - since
                            - remedy
                        x-kubernetes-list-type: atomic
                      courier:
                        type: object
                        properties:
                          state:
                            type: string
                            enum:
                              - connecting
                              - comparing
                              - copying
                              - current
                              - standsStill
                            description: "The state of the DR sender. Comparing: it uses hashes to find the blocks that are
                              missing at the vault."
                          fresh:
                            description: Whether the latest point meets the RPO; absent while the vault has reported none.
                            type: boolean
                          ageSeconds:
                            description: The age of the newest point when the agent wrote this.
                            type: integer
                            minimum: 0
                          backlogBytes:
                            type: integer
                            minimum: 0
                            description: The number of bytes not yet sent to the vault.
                          trouble:
                            description: Why there is no newer point.
                            type: object
                            properties:
                              reason:
                                type: string
                                enum:
                                  - VaultUnreachable
                                  - LinkTooSlow
                                  - VaultFull
                                  - Superseded
                                  - Refused
                                  - DiskReadFailed
                                  - LogFull
                                description: The machine-readable cause.
                              message:
                                type: string
                                maxLength: 1024
                                description: A human-readable explanation.
                            required:
                              - reason
                              - message
                          notFrozen:
                            type: object
                            properties:
                              at:
                                type: string
                                format: date-time
                                description: When the recovery point was created.
                              message:
                                type: string
                                minLength: 1
                                maxLength: 1024
                                description: A human-readable reason.
                            required:
                              - at
                              - message
                            description: Why the file systems were not frozen at the last attempt. Absent if they were, and with
                              consistency Crash.
                          notTogether:
                            type: object
                            properties:
                              at:
                                type: string
                                format: date-time
                                description: When the recovery point was created.
                              message:
                                type: string
                                minLength: 1
                                maxLength: 1024
                                description: A human-readable reason.
                            required:
                              - at
                              - message
                            description: Why the last recovery point does not show the same moment as those of the other VMs in
                              the failover group. Absent if it does, and without a group.
                          lastTest:
                            description: The vault's last test of a point of the VM; absent before the first one.
                            type: object
                            properties:
                              at:
                                type: string
                                format: date-time
                                description: The time of the test.
                              passed:
                                type: boolean
                                description: Whether the test passed.
                              message:
                                type: string
                                maxLength: 1024
                                description: Details of the result.
                            required:
                              - at
                              - passed
                              - message
                          fullInDays:
                            description: Whole days until the vault is full, at the present growth; absent while that is a week
                              or more.
                            type: integer
                            minimum: 0
                          neededMiBPerSecond:
                            description: The WAN bandwidth needed to meet the RPO.
                            type: number
                            minimum: 0
                          points:
                            maxItems: 64
                            type: array
                            items:
                              type: object
                              properties:
                                number:
                                  type: integer
                                  minimum: 0
                                  description: The number of the point; it counts up for each VM.
                                at:
                                  type: string
                                  format: date-time
                                  description: The time of the recovery point.
                                kind:
                                  type: string
                                  enum:
                                    - Crash
                                    - Application
                                  description: "Crash: the disks are as after a loss of power. Application: the VM's file systems were
                                    frozen."
                                group:
                                  description: Points of this group with the same time are consistent across its VMs. Absent for an
                                    independent point.
                                  type: string
                                  minLength: 1
                                  maxLength: 317
                                bytes:
                                  type: integer
                                  minimum: 0
                                  description: How much was sent for the point.
                                memory:
                                  description: Whether the point includes the VM's memory, so that the VM can resume from it.
                                  type: boolean
                                lockedUntil:
                                  description: Nobody can remove the point before this time.
                                  type: string
                                  format: date-time
                                test:
                                  description: The last test of the point.
                                  type: object
                                  properties:
                                    at:
                                      type: string
                                      format: date-time
                                      description: The time of the test.
                                    passed:
                                      type: boolean
                                      description: Whether the test passed.
                                    message:
                                      type: string
                                      maxLength: 1024
                                      description: Details of the result.
                                  required:
                                    - at
                                    - passed
                                    - message
                              required:
                                - number
                                - at
                                - kind
                                - bytes
                            x-kubernetes-list-type: atomic
                            description: Up to 64 points, the newest first, as the vault listed them last.
                        required:
                          - state
                          - backlogBytes
                          - points
                        description: The DR sender that sends recovery points of the VM from this node; absent where none
                          runs.
                      snapshots:
                        type: object
                        properties:
                          listedAt:
                            description: When the vault listed the snapshots, by its own clock.
                            type: string
                            format: date-time
                          items:
                            maxItems: 32
                            type: array
                            items:
                              type: object
                              properties:
                                name:
                                  type: string
                                  minLength: 1
                                  maxLength: 63
                                  description: The name of the snapshot.
                                point:
                                  type: integer
                                  minimum: 0
                                  description: The number of its recovery point.
                                at:
                                  type: string
                                  format: date-time
                                  description: The time of the recovery point.
                                kind:
                                  type: string
                                  enum:
                                    - Crash
                                    - Application
                                  description: "Application: the VM's file systems were frozen."
                                damaged:
                                  description: Whether the vault has found damage in the point.
                                  type: boolean
                              required:
                                - name
                                - point
                                - at
                                - kind
                            x-kubernetes-list-type: atomic
                            description: The snapshots as the vault last listed them, the newest first.
                          task:
                            description: This replica's progress with the task.
                            type: object
                            properties:
                              id:
                                type: string
                                minLength: 1
                                maxLength: 128
                                description: The ID of the task.
                              step:
                                type: string
                                enum:
                                  - Vault
                                  - Disks
                                description: "Vault: a request to the vault. Disks: the owner copies its disks, and does not boot
                                  the VM."
                              state:
                                type: string
                                enum:
                                  - Working
                                  - Done
                                  - Failed
                                description: "Failed: the task has not written to the VM's disks."
                              message:
                                type: string
                                minLength: 1
                                maxLength: 1024
                                description: The progress, result or error.
                              point:
                                description: The number of the target's recovery point, once it is known.
                                type: integer
                                minimum: 0
                              savedAs:
                                description: The snapshot that stores the disks as they were before the restore.
                                type: string
                                minLength: 1
                                maxLength: 63
                            required:
                              - id
                              - step
                              - state
                              - message
                          isIncomplete:
                            description: Whether a restore has left these disks unusable.
                            type: boolean
                        description: The VM's snapshots as seen from this node.
                      liveProtection:
                        type: object
                        properties:
                          attempt:
                            type: string
                            minLength: 1
                            maxLength: 63
                            description: The attempt that the report is about.
                          phase:
                            type: string
                            enum:
                              - Waiting
                              - Disks
                              - Memory
                              - Switch
                              - Moved
                              - Stayed
                            description: The phase of the migration. It ends with Moved or Stayed.
                          reason:
                            description: Why the VM stayed in its original VMI.
                            type: string
                            enum:
                              - CalledOff
                              - SourceNotFound
                              - OwnedElsewhere
                              - MigrationBlocked
                              - MachineDiffers
                              - MemoryTooBusy
                              - DisksTooBusy
                              - TargetLost
                              - Interrupted
                          message:
                            description: What the migration is waiting for, or why it failed.
                            type: string
                            minLength: 1
                            maxLength: 1024
                          machine:
                            description: The CPU and devices of the running VM. The target VMI is created to match.
                            type: string
                            minLength: 1
                            maxLength: 32768
                          percent:
                            description: How much of disks and memory the other replica has, in percent.
                            type: number
                            minimum: 0
                            maximum: 100
                          leftBytes:
                            description: How many bytes of disks and memory are still to be copied.
                            type: integer
                            minimum: 0
                          secondsLeft:
                            description: The estimated time remaining; absent while that is unknown.
                            type: integer
                            minimum: 0
                          pauseMs:
                            description: How long the VM was paused for the switch, in milliseconds.
                            type: integer
                            minimum: 0
                          neededPauseMs:
                            description: The pause, in milliseconds, in which the memory of a VM that is too busy could have
                              been sent.
                            type: integer
                            minimum: 0
                        required:
                          - attempt
                          - phase
                        description: The migration of the VM from an unprotected VMI, as this replica sees it.
                      machine:
                        type: object
                        properties:
                          digest:
                            description: A hash of the description. Replicas with the same hardware have the same one.
                            type: string
                            minLength: 1
                            maxLength: 64
                          description:
                            description: The CPU and devices. Only the primary reports them, and only until the operator has
                              stored them.
                            type: string
                            minLength: 1
                            maxLength: 32768
                          problem:
                            description: Why the hardware cannot be described.
                            type: string
                            minLength: 1
                            maxLength: 1024
                        description: The virtual hardware of this replica's QEMU; absent without a QEMU that libvirt has
                          started.
                      conditions:
                        maxItems: 16
                        type: array
                        items:
                          type: object
                          properties:
                            type:
                              type: string
                              minLength: 1
                              maxLength: 316
                              pattern: ^([a-z0-9]([-a-z0-9.]*[a-z0-9])?\/)?[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$
                              description: The type of the condition.
                            status:
                              type: string
                              enum:
                                - "True"
                                - "False"
                                - Unknown
                              description: Whether the condition is true.
                            observedGeneration:
                              description: The metadata.generation to which the condition refers.
                              type: integer
                              minimum: 0
                            lastTransitionTime:
                              type: string
                              format: date-time
                              description: When the status last changed.
                            reason:
                              type: string
                              minLength: 1
                              maxLength: 1024
                              pattern: ^[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?$
                              description: The machine-readable reason.
                            message:
                              type: string
                              maxLength: 32768
                              description: A human-readable message, with the fix if there is one.
                          required:
                            - type
                            - status
                            - lastTransitionTime
                            - reason
                            - message
                        x-kubernetes-list-type: atomic
                        description: "Condition types: InSync, QuorumReachable, LatencyWithinBound, DisksHealthy,
                          LinksHealthy."
                    required:
                      - node
                      - observedGeneration
                      - reportedAt
                      - role
                      - state
                      - term
                      - epoch
                      - syncPercent
                      - outputMode
                      - disks
                      - links
                      - takeoversCount
                      - conditions
                  x-kubernetes-list-type: map
                  x-kubernetes-list-map-keys:
                    - node
                retired:
                  maxItems: 64
                  type: array
                  items:
                    type: object
                    properties:
                      node:
                        type: string
                        minLength: 1
                        maxLength: 63
                        pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        description: The node of the retired replica.
                      replica:
                        type: string
                        minLength: 1
                        maxLength: 253
                        pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        description: The name of that replica's VMI.
                      vmi:
                        type: string
                        minLength: 1
                        maxLength: 64
                        description: The UID of the VMI in which the VM ran when the operator requested this report.
                      generation:
                        type: object
                        properties:
                          term:
                            type: integer
                            minimum: 0
                            description: The term of the quorum's record that the volumes belong to.
                          isOwner:
                            type: boolean
                            description: Whether this replica was the primary in that term.
                          recordVersion:
                            type: integer
                            minimum: 0
                            description: The latest version of the record that the primary was known to have seen.
                          termStartVersion:
                            type: integer
                            minimum: 0
                            description: The first version that the primary saw in that term; 0 if unknown.
                          syncedVersion:
                            type: integer
                            minimum: 0
                            description: The version that last declared the replicas in sync in that term; 0 if none.
                          overrideTerm:
                            type: integer
                            minimum: 0
                            description: The term of the latest override; 0 if there was none.
                        required:
                          - term
                          - isOwner
                          - recordVersion
                          - termStartVersion
                          - syncedVersion
                          - overrideTerm
                        description: How far the VM's history had come when its volumes were last written.
                      serial:
                        description: The latest serial that it has received from a primary.
                        type: object
                        properties:
                          lineage:
                            type: string
                            minLength: 1
                            maxLength: 253
                            description: The primary's term, override and volumes. Only serials of the same override and volumes
                              can be compared.
                          serial:
                            type: integer
                            minimum: 0
                            description: Grows while the VM writes to both replicas. It falls if the primary's server is
                              reverted.
                        required:
                          - lineage
                          - serial
                    required:
                      - node
                      - replica
                      - vmi
                      - generation
                  x-kubernetes-list-type: map
                  x-kubernetes-list-map-keys:
                    - node
                  description: What nodes have stored about their retired replicas. It shows whether the primary
                    continues their content.
              description: The reports of the agents.
---
# Source: twinrun/templates/crds.yaml
# Generated from src/api by make generate: change it there.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  labels:
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
  annotations:
    argocd.argoproj.io/compare-options: IgnoreExtraneous
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    helm.sh/resource-policy: keep
    kustomize.toolkit.fluxcd.io/prune: disabled
  name: protectedvms.twinrun.dev
spec:
  group: twinrun.dev
  scope: Namespaced
  names:
    kind: ProtectedVM
    listKind: ProtectedVMList
    plural: protectedvms
    singular: protectedvm
    shortNames:
      - pvm
    categories:
      - all
      - twinrun
  versions:
    - name: v1alpha1
      served: true
      storage: true
      subresources:
        status: {}
      additionalPrinterColumns:
        - name: Mode
          type: string
          description: Level of availability.
          jsonPath: .spec.mode
        - name: Ready
          type: string
          description: Whether the VM would survive the loss of either replica.
          jsonPath: .status.conditions[?(@.type=="Ready")].status
        - name: Reason
          type: string
          description: Why the VM is ready or not.
          jsonPath: .status.conditions[?(@.type=="Ready")].reason
        - name: Primary
          type: string
          description: Node that runs the VM.
          jsonPath: .status.primary.node
        - name: Standby
          type: string
          description: Node that can take over.
          jsonPath: .status.standby.node
        - name: Age
          type: date
          description: Time since the object was created.
          jsonPath: .metadata.creationTimestamp
        - name: In-Sync
          type: string
          description: Whether the standby has every acknowledged checkpoint.
          jsonPath: .status.conditions[?(@.type=="InSync")].status
          priority: 1
        - name: Term
          type: integer
          description: How often the VM has changed its owner.
          jsonPath: .status.term
          priority: 1
        - name: Latency-P99
          type: number
          description: Added latency in milliseconds.
          jsonPath: .status.checkpoint.addedLatency.p99Ms
          priority: 1
        - name: Last-Failover
          type: date
          description: Time since the last failover.
          jsonPath: .status.lastFailover.at
          priority: 1
        - name: Recovery-Point
          type: date
          description: Time since the newest recovery point that the vault has reported.
          jsonPath: .status.disasterRecovery.newestPoint
          priority: 1
        - name: Objective-Met
          type: string
          description: Whether the VM's services answer their probes in time.
          jsonPath: .status.conditions[?(@.type=="ObjectiveMet")].status
          priority: 1
        - name: Running
          type: string
          description: Whether the VM runs, is down or was stopped.
          jsonPath: .status.conditions[?(@.type=="Running")].reason
      schema:
        openAPIV3Schema:
          type: object
          description: A virtual machine that keeps running, or boots elsewhere, when the server under it dies.
          required:
            - spec
          properties:
            apiVersion:
              type: string
            kind:
              type: string
            metadata:
              type: object
            spec:
              type: object
              properties:
                mode:
                  type: string
                  enum:
                    - FaultTolerant
                    - HighAvailability
                  description: "The level of availability; it may change while the VM runs. FaultTolerant: clients of
                    the VM do not notice the loss of a host. HighAvailability: after the loss of a
                    host the VM boots on the other node, with every acknowledged write; planned
                    maintenance moves it live."
                virtualMachineTemplate:
                  description: A VM that exists only under protection, described like a VirtualMachine. An edit takes
                    effect at the next restart. Its claims cannot change after the first start. Use
                    hardware to resize it.
                  type: object
                  properties:
                    spec:
                      type: object
                      properties:
                        instancetype:
                          description: A KubeVirt instance type, which sets CPUs and memory. It is read again only when the
                            template changes.
                          type: object
                          properties:
                            name:
                              type: string
                              minLength: 1
                              maxLength: 253
                              pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                              description: The name of the instance type.
                            kind:
                              description: "VirtualMachineInstancetype for one in the VM's namespace. Default:
                                VirtualMachineClusterInstancetype."
                              type: string
                              minLength: 1
                              maxLength: 63
                          required:
                            - name
                        preference:
                          description: A KubeVirt preference, which sets defaults for devices and firmware. It is read again
                            only when the template changes.
                          type: object
                          properties:
                            name:
                              type: string
                              minLength: 1
                              maxLength: 253
                              pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                              description: The name of the preference.
                            kind:
                              description: "VirtualMachinePreference for one in the VM's namespace. Default:
                                VirtualMachineClusterPreference."
                              type: string
                              minLength: 1
                              maxLength: 63
                          required:
                            - name
                        dataVolumeTemplates:
                          default: []
                          description: Volumes to create for the VM. They are populated on the first replica; the other
                            receives a copy.
                          maxItems: 64
                          type: array
                          items:
                            type: object
                            x-kubernetes-preserve-unknown-fields: true
                          x-kubernetes-list-type: atomic
                        template:
                          type: object
                          properties:
                            metadata:
                              description: Labels and annotations of both VirtualMachineInstances.
                              type: object
                              properties:
                                labels:
                                  description: The labels of the VMI.
                                  type: object
                                  additionalProperties:
                                    type: string
                                    maxLength: 63
                                  maxProperties: 64
                                annotations:
                                  description: The annotations of the VMI.
                                  type: object
                                  additionalProperties:
                                    type: string
                                    maxLength: 65536
                                  maxProperties: 64
                              x-kubernetes-preserve-unknown-fields: true
                            spec:
                              type: object
                              properties:
                                domain:
                                  type: object
                                  properties:
                                    devices:
                                      description: The VM's devices, as in KubeVirt.
                                      type: object
                                      properties:
                                        filesystems:
                                          description: Not supported; must be empty.
                                          maxItems: 64
                                          type: array
                                          items:
                                            type: object
                                            x-kubernetes-preserve-unknown-fields: true
                                          x-kubernetes-list-type: atomic
                                        gpus:
                                          description: Not supported; must be empty.
                                          maxItems: 64
                                          type: array
                                          items:
                                            type: object
                                            x-kubernetes-preserve-unknown-fields: true
                                          x-kubernetes-list-type: atomic
                                        hostDevices:
                                          description: Not supported; must be empty.
                                          maxItems: 64
                                          type: array
                                          items:
                                            type: object
                                            x-kubernetes-preserve-unknown-fields: true
                                          x-kubernetes-list-type: atomic
                                      x-kubernetes-preserve-unknown-fields: true
                                      x-kubernetes-validations:
                                        - rule: "!has(self.filesystems) || size(self.filesystems) == 0"
                                          message: "must be empty: virtiofs writes into guest memory where QEMU does not see it"
                                          fieldPath: .filesystems
                                        - rule: "!has(self.gpus) || size(self.gpus) == 0"
                                          message: "must be empty: a passed-through device cannot follow to another host"
                                          fieldPath: .gpus
                                        - rule: "!has(self.hostDevices) || size(self.hostDevices) == 0"
                                          message: "must be empty: a passed-through device cannot follow to another host"
                                          fieldPath: .hostDevices
                                  x-kubernetes-preserve-unknown-fields: true
                                  description: CPUs, memory and devices.
                                livenessProbe:
                                  description: A probe as in KubeVirt. A VM that fails it is reset.
                                  type: object
                                  x-kubernetes-preserve-unknown-fields: true
                              required:
                                - domain
                              x-kubernetes-preserve-unknown-fields: true
                              description: The spec of a VirtualMachineInstance.
                          required:
                            - spec
                          description: The VirtualMachineInstance template. One VMI is created for each replica.
                      required:
                        - template
                      description: The part of a VirtualMachine's spec that Twinrun uses.
                  required:
                    - spec
                virtualMachineRef:
                  type: object
                  properties:
                    name:
                      type: string
                      minLength: 1
                      maxLength: 253
                      pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                      description: The name of the VirtualMachine, in the namespace of the ProtectedVM.
                  required:
                    - name
                  x-kubernetes-validations:
                    - rule: self == oldSelf
                      message: "cannot change: create a ProtectedVM for the other VirtualMachine"
                  description: An existing VirtualMachine to protect.
                recoverFrom:
                  type: object
                  properties:
                    guest:
                      type: string
                      minLength: 1
                      maxLength: 253
                      pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?(\/[a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$
                      description: "The VM as the vault knows it: NAMESPACE/NAME of its ProtectedVM."
                    uid:
                      description: The uid by which the vault knows the VM; required if the vault has several of that
                        name.
                      type: string
                      minLength: 1
                      maxLength: 253
                    at:
                      default: Latest
                      description: "Which recovery point: Latest, a time (the last point before it), or the number of a
                        point. Latest skips points whose test has failed."
                      type: string
                      minLength: 1
                      maxLength: 64
                      pattern: ^(Latest|[1-9]\d{0,8}|\d{4}-\d\d-\d\dT\d\d:\d\d(:\d\d([.]\d{1,9})?)?(Z|[-+]\d\d:\d\d))$
                    use:
                      type: string
                      enum:
                        - Test
                        - Takeover
                      description: "`Test`: the VM boots in an isolated network, is not protected, and is deleted with the
                        ProtectedVM. `Takeover`: the VM runs here from now on and is protected; it
                        is paused at the source site when that site comes back."
                    source:
                      description: "The state of the source site, for `Takeover`. Lost (default): writes after the
                        recovery point are lost. Running: the disks are restored while the VM runs
                        there; then it is paused, and its remaining changes are copied."
                      type: string
                      enum:
                        - Lost
                        - Running
                    reason:
                      description: The reason for the recovery. The vault records it for `Takeover`. Changing it repeats a
                        test.
                      type: string
                      minLength: 1
                      maxLength: 1024
                  required:
                    - guest
                    - use
                  x-kubernetes-validations:
                    - rule: self.use != 'Takeover' || has(self.reason)
                      message: must say why the VM is to run here
                      fieldPath: .reason
                    - rule: oldSelf.use != 'Takeover' || self == oldSelf || (!has(oldSelf.uid) && self.use == oldSelf.use
                        && self.guest == oldSelf.guest && self.at == oldSelf.at && has(self.reason)
                        && self.reason == oldSelf.reason && has(self.source) == has(oldSelf.source)
                        && (!has(self.source) || self.source == oldSelf.source))
                      message: "cannot change after Takeover was requested: delete the ProtectedVM and create another"
                  description: A recovery point of the vault of this site, from which the VM is created.
                runState:
                  type: string
                  enum:
                    - Running
                    - Stopped
                    - Paused
                  description: "The desired power state; absent means Running. Stopped: the guest OS is shut down, and
                    powered off after the VM's terminationGracePeriodSeconds. Paused: the VM keeps
                    its memory and its protection, but does not execute. Even with Running, a VM
                    stays off if it was stopped through its VirtualMachine, or has shut down and its
                    runStrategy does not restart it."
                runStrategy:
                  type: string
                  enum:
                    - Always
                    - RerunOnFailure
                    - Manual
                    - Once
                  description: "What follows when the VM powers itself off. Always: it starts again. RerunOnFailure:
                    it starts again after a panic or a power-off by a watchdog device. Manual, Once:
                    it stays off. Default: the runStrategy that the VirtualMachine had before it was
                    protected, and Manual for a template."
                hardware:
                  type: object
                  properties:
                    cpus:
                      description: The number of virtual CPUs.
                      type: integer
                      minimum: 1
                      maximum: 256
                    memory:
                      description: The VM's memory.
                      type: string
                      minLength: 1
                      maxLength: 16
                      x-kubernetes-validations:
                        - rule: self.matches('^[0-9]{1,8}([.][0-9]+)?[MGT](i|iB)?$') && quantity(self.replace('B',
                            '')).asApproximateFloat() >= 1e6
                          message: must be a size such as 512Mi, 2Gi (binary) or 2G (decimal)
                        - rule: self == oldSelf.orValue('') || !self.matches('^[0-9]{1,8}([.][0-9]+)?[MGT](i|iB)?$') ||
                            quantity(self.replace('B', '')).asApproximateFloat() <= 70368744177664.0
                          optionalOldSelf: true
                          message: must be at most 64Ti
                    instancetype:
                      description: Another instance type of the same kind, for a VM that has one.
                      type: string
                      minLength: 1
                      maxLength: 253
                      pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                    disks:
                      description: Disks to grow, add or detach.
                      maxItems: 64
                      type: array
                      items:
                        type: object
                        properties:
                          name:
                            type: string
                            minLength: 1
                            maxLength: 63
                            pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                            description: The name of the disk in the VM's spec. A new name adds a disk, which is empty without
                              claimName.
                          claimName:
                            description: An existing PersistentVolumeClaim in the VM's namespace with the new disk's data, of
                              which the other replica gets a copy.
                            type: string
                            minLength: 1
                            maxLength: 253
                            pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                          cdrom:
                            description: "Attaches claimName as a CD, which the VM cannot write to. Default: false."
                            type: boolean
                          size:
                            description: The minimum size, as the guest OS sees it. A smaller disk grows without a restart.
                            type: string
                            minLength: 1
                            maxLength: 16
                            x-kubernetes-validations:
                              - rule: self.matches('^[0-9]{1,8}([.][0-9]+)?[MGT](i|iB)?$') && quantity(self.replace('B',
                                  '')).asApproximateFloat() >= 1e6
                                message: must be a size such as 512Mi, 2Gi (binary) or 2G (decimal)
                              - rule: self == oldSelf.orValue('') || !self.matches('^[0-9]{1,8}([.][0-9]+)?[MGT](i|iB)?$') ||
                                  quantity(self.replace('B', '')).asApproximateFloat() <=
                                  70368744177664.0
                                optionalOldSelf: true
                                message: must be at most 64Ti
                          state:
                            description: "Absent detaches the disk, and leaves its volumes. Default: Present."
                            type: string
                            enum:
                              - Present
                              - Absent
                        required:
                          - name
                      x-kubernetes-list-type: map
                      x-kubernetes-list-map-keys:
                        - name
                    interfaces:
                      description: Network interfaces to add, move or remove.
                      maxItems: 32
                      type: array
                      items:
                        type: object
                        properties:
                          name:
                            type: string
                            minLength: 1
                            maxLength: 63
                            pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                            description: The name of the interface in the VM's spec. A new name adds an interface.
                          network:
                            description: The NetworkAttachmentDefinition, or pod for the pod network.
                            type: string
                            minLength: 1
                            maxLength: 317
                            pattern: ^([a-z0-9][-a-z0-9]*[/])?[a-z0-9][-a-z0-9.]*$
                          state:
                            description: "Absent removes the interface. Default: Present."
                            type: string
                            enum:
                              - Present
                              - Absent
                        required:
                          - name
                      x-kubernetes-list-type: map
                      x-kubernetes-list-map-keys:
                        - name
                    cdDrive:
                      description: The drive whose CD changes while the VM runs. Adding or removing the drive itself needs
                        a restart.
                      type: object
                      properties:
                        claimName:
                          description: "A PersistentVolumeClaim in the VM's namespace with the ISO to insert. Default: the
                            drive is empty."
                          type: string
                          minLength: 1
                          maxLength: 253
                          pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        state:
                          description: "Absent removes the drive. Default: Present."
                          type: string
                          enum:
                            - Present
                            - Absent
                      x-kubernetes-map-type: atomic
                    restartAt:
                      description: "When to restart the VM for the pending changes. Each value allows one restart, within
                        an hour of that time. Default: the changes wait until the VM is stopped or
                        restarted."
                      type: string
                      format: date-time
                      pattern: ^[-0-9]{10}[Tt][:0-9]{8}([.,][0-9]+)?([Zz]|[-+]([01][0-9]|2[0-3]):[0-5][0-9])$
                  x-kubernetes-validations:
                    - rule: "!has(self.instancetype) || (!has(self.cpus) && !has(self.memory))"
                      message: must not have cpus or memory together with instancetype, which sets both
                  description: Overrides of the hardware in the template or VirtualMachine. Disks grow and CDs change
                    online. Other changes need one restart, and are rolled back if the VM does not
                    start with them.
                placement:
                  type: object
                  properties:
                    nodes:
                      minItems: 2
                      maxItems: 2
                      type: array
                      items:
                        type: string
                        minLength: 1
                        maxLength: 63
                        pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                      x-kubernetes-list-type: atomic
                      x-kubernetes-validations:
                        - rule: size(self) != 2 || self[0] != self[1]
                          message: must name two different nodes
                      description: The names of the two nodes. The VM starts on the first.
                    nodeSelector:
                      type: object
                      additionalProperties:
                        type: string
                        maxLength: 63
                      maxProperties: 32
                      x-kubernetes-validations:
                        - rule: size(self) > 0
                          message: must hold at least one label
                      description: Labels that both nodes must have. A lost node is replaced by another node with these
                        labels.
                    splitSitePairRef:
                      type: object
                      properties:
                        name:
                          type: string
                          minLength: 1
                          maxLength: 253
                          pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                          description: The name of the SplitSitePair.
                      required:
                        - name
                      description: "A SplitSitePair: each of its two sites gets one replica of the VM. A lost replica is
                        replaced in the same site."
                    apartFrom:
                      type: object
                      additionalProperties:
                        type: string
                        maxLength: 63
                      maxProperties: 32
                      x-kubernetes-validations:
                        - rule: size(self) > 0
                          message: must hold at least one label
                      description: Labels of other ProtectedVMs of the namespace. This VM shares no node with a VM that
                        has all of these labels, no matter which of the two is created first. For
                        VMs that must not be lost together.
                    preferredNode:
                      type: string
                      minLength: 1
                      maxLength: 63
                      pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                      description: "The node that the VM returns to, with a switchover, once it is protected and that node
                        is healthy. After a user has moved the VM away, it stays until it has run on
                        that node again. Default: the VM stays where it is."
                  x-kubernetes-validations:
                    - rule: "[has(self.nodes), has(self.nodeSelector), has(self.splitSitePairRef)].filter(given,
                        given).size() == 1"
                      message: must hold exactly one of nodes, nodeSelector and splitSitePairRef
                    - rule: "!has(self.preferredNode) || !has(self.nodes) || self.preferredNode in self.nodes"
                      message: must be one of the two nodes in placement.nodes
                      fieldPath: .preferredNode
                  description: The nodes that may host the VM's two replicas.
                storage:
                  default:
                    first:
                      accessModes:
                        - ReadWriteOnce
                      sizePolicy: Capacity
                    second:
                      accessModes:
                        - ReadWriteOnce
                      sizePolicy: Capacity
                  type: object
                  properties:
                    first:
                      description: Volumes of the replica on which the VM is started.
                      default:
                        accessModes:
                          - ReadWriteOnce
                        sizePolicy: Capacity
                      type: object
                      properties:
                        storageClassName:
                          description: "The storage class of volumes that are created for this replica. Default: the class in
                            the template, else that of the cluster."
                          type: string
                          minLength: 1
                          maxLength: 253
                          pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        accessModes:
                          default:
                            - ReadWriteOnce
                          description: The access modes of volumes that are created for this replica. Each replica has its own
                            volumes, so ReadWriteOnce is enough.
                          minItems: 1
                          maxItems: 3
                          type: array
                          items:
                            type: string
                            enum:
                              - ReadWriteOnce
                              - ReadWriteOncePod
                              - ReadWriteMany
                          x-kubernetes-list-type: set
                        sizePolicy:
                          default: Capacity
                          description: "The size of a volume that receives a copy. Capacity: the actual size of the original
                            volume, which may be more than was requested. Request: the size that was
                            requested for the original volume."
                          type: string
                          enum:
                            - Capacity
                            - Request
                    second:
                      description: Volumes of the other replica.
                      default:
                        accessModes:
                          - ReadWriteOnce
                        sizePolicy: Capacity
                      type: object
                      properties:
                        storageClassName:
                          description: "The storage class of volumes that are created for this replica. Default: the class in
                            the template, else that of the cluster."
                          type: string
                          minLength: 1
                          maxLength: 253
                          pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        accessModes:
                          default:
                            - ReadWriteOnce
                          description: The access modes of volumes that are created for this replica. Each replica has its own
                            volumes, so ReadWriteOnce is enough.
                          minItems: 1
                          maxItems: 3
                          type: array
                          items:
                            type: string
                            enum:
                              - ReadWriteOnce
                              - ReadWriteOncePod
                              - ReadWriteMany
                          x-kubernetes-list-type: set
                        sizePolicy:
                          default: Capacity
                          description: "The size of a volume that receives a copy. Capacity: the actual size of the original
                            volume, which may be more than was requested. Request: the size that was
                            requested for the original volume."
                          type: string
                          enum:
                            - Capacity
                            - Request
                  description: How volumes of the two replicas are created. An edit of its storage class moves a
                    replica.
                checkpoint:
                  default:
                    maxAddedLatencyMs: 50
                    maxIntervalMs: 1000
                  type: object
                  properties:
                    maxAddedLatencyMs:
                      default: 50
                      description: The maximum latency that protection may add to the VM's responses, in milliseconds. To
                        stay within it, the VM is throttled; if that is not enough, the condition
                        LatencyWithinBound is False.
                      type: integer
                      minimum: 1
                      maximum: 60000
                    minIntervalMs:
                      description: "The shortest time between two checkpoints, in milliseconds. Default: none, but a busy
                        VM runs for a few times the length of its pause."
                      type: integer
                      minimum: 1
                      maximum: 60000
                    maxIntervalMs:
                      default: 1000
                      description: "The longest time between two checkpoints, in milliseconds: an idle VM has a checkpoint
                        this often."
                      type: integer
                      minimum: 1
                      maximum: 60000
                    resyncMiBPerSecond:
                      description: "The bandwidth limit for resyncing a standby, in MiB per second. Default: no limit.
                        While the VM writes to its disks, the resync runs at most half of the time."
                      type: integer
                      minimum: 1
                      maximum: 100000
                    maxSlowdownPercent:
                      description: "The maximum throttling of a VM that dirties memory faster than it can be replicated,
                        in percent of its run time. If that is not enough, the VM continues
                        unprotected, and the reason of the condition InSync is NotConverging.
                        Default: no limit while the VM is protected, and 95 during a resync."
                      type: integer
                      minimum: 0
                      maximum: 95
                    verifyEvery:
                      description: "How often the standby's memory and disks are verified against the running primary,
                        such as 24h, 7d or 2w. Memory that differs is copied again. Disks that
                        differ are both kept until you choose one. Default: 7d."
                      type: string
                      minLength: 1
                      maxLength: 16
                      pattern: ^([1-9][0-9]?w|([1-9][0-9]*[mhd])+)$
                    verifyOnSchedule:
                      description: "If false, the standby is verified only on request (kubectl twinrun verify), or if it
                        may be stale. Default: true."
                      type: boolean
                    durableCommits:
                      description: "If true, clients see nothing until the standby has received all earlier disk writes
                        and has made the flushed ones durable. Writes then do not wait for the
                        standby, and after a blackout either host boots the VM. A change briefly
                        interrupts the protection. Default: true."
                      type: boolean
                  x-kubernetes-validations:
                    - rule: "(has(self.minIntervalMs) ? self.minIntervalMs : 5) <= self.maxIntervalMs"
                      message: must not be greater than maxIntervalMs
                      fieldPath: .minIntervalMs
                  description: The frequency and limits of checkpoints, which send the VM's state to the standby.
                failover:
                  default:
                    reprotect: Automatic
                    isolateAfterFaults: 3
                  type: object
                  properties:
                    detectionTimeoutMs:
                      type: integer
                      minimum: 50
                      maximum: 60000
                      description: "How long all links must be silent before the other replica is considered failed, in
                        milliseconds. Default: 500 in FaultTolerant, 2000 in HighAvailability. Any
                        value turns off the host probes, which detect a failed host earlier."
                    reprotect:
                      default: Automatic
                      description: "What happens after the loss of a replica. Automatic: a new replica is created as soon
                        as the placement has a node for it. Manual: the VM runs unprotected until
                        this field is Automatic."
                      type: string
                      enum:
                        - Automatic
                        - Manual
                    isolateAfterFaults:
                      default: 3
                      description: "The number of faults within an hour at which a component is isolated: it is not used
                        for a new replica of the VM until a user clears it (kubectl twinrun faults
                        clear)."
                      type: integer
                      minimum: 2
                      maximum: 16
                    group:
                      description: The name of a group. All VMs of a group in the namespace have their replicas on the
                        same two nodes, and run on the same node. When one VM fails over or switches
                        over, the others follow it live. After the loss of its node the group
                        resumes from mutually consistent states.
                      type: string
                      minLength: 1
                      maxLength: 63
                      pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                  description: Failure detection and recovery settings.
                start:
                  default:
                    order: 0
                    waitSeconds: 300
                  type: object
                  properties:
                    order:
                      default: 0
                      description: "The order in which VMs of the namespace boot after both of their nodes lost power:
                        lower numbers first, equal numbers together."
                      type: integer
                      minimum: 0
                      maximum: 1000
                    waitSeconds:
                      default: 300
                      description: The longest time in seconds that the VM waits for VMs with a lower order. A VM counts
                        as started when it runs and, if it has a readiness probe, is ready.
                      type: integer
                      minimum: 0
                      maximum: 3600
                  description: When the VM starts relative to other VMs. A failover never waits.
                liveProtection:
                  type: object
                  properties:
                    maxPauseMs:
                      default: 300
                      description: The maximum time in milliseconds for sending the remaining memory while the VM is
                        paused for the switch. A VM with a high dirty rate needs more.
                      type: integer
                      minimum: 10
                      maximum: 60000
                    switchBack:
                      description: Switches the VM back to its original node once that replica is in sync, with a second
                        short pause. The status of the VirtualMachine and virtctl's consoles then
                        refer to the running VM, and not to its standby.
                      type: boolean
                  description: Settings for protecting a running VirtualMachine without a restart, by migrating it to
                    the second node.
                allowMasquerade:
                  type: boolean
                  description: Changes a bridge binding on the pod network, which cannot be protected, to masquerade
                    at the VM's next start. A VirtualMachine gets its binding back when protection
                    ends.
                disasterRecovery:
                  type: object
                  properties:
                    policyRef:
                      type: object
                      properties:
                        name:
                          type: string
                          minLength: 1
                          maxLength: 63
                          pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                          description: The name of the DRPolicy.
                      required:
                        - name
                      description: The DRPolicy that defines where recovery points of the VM go, and how often.
                  required:
                    - policyRef
                  description: Recovery points at a remote site, from which the VM can be started after the loss of
                    this site.
                monitoring:
                  type: object
                  properties:
                    probes:
                      description: Requests that are sent to the VM from another node, each once a second.
                      maxItems: 8
                      type: array
                      items:
                        type: object
                        properties:
                          name:
                            type: string
                            minLength: 1
                            maxLength: 63
                            pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                            description: The name of the probe in status, metrics and notifications.
                          port:
                            type: integer
                            minimum: 1
                            maximum: 65535
                            description: The TCP port of the VM.
                          tcp:
                            description: Opens a connection, or exchanges a line. A probe that names no protocol opens a TCP
                              connection.
                            type: object
                            properties:
                              send:
                                description: "A line that is sent with a line feed; the probe ends with the next line that comes
                                  back. Default: none."
                                type: string
                                minLength: 1
                                maxLength: 256
                              expect:
                                description: "A string that the response line must contain. Default: any line is accepted."
                                type: string
                                minLength: 1
                                maxLength: 256
                          tls:
                            description: Makes a TLS handshake, or exchanges a line over TLS.
                            type: object
                            properties:
                              serverName:
                                description: The name by which the server chooses its certificate and its site. The certificate is
                                  not verified.
                                type: string
                                minLength: 1
                                maxLength: 253
                                pattern: ^[A-Za-z0-9]([-A-Za-z0-9.]*[A-Za-z0-9])?$
                              send:
                                description: "A line that is sent with a line feed; the probe ends with the next line that comes
                                  back. Default: none."
                                type: string
                                minLength: 1
                                maxLength: 256
                              expect:
                                description: "A string that the response line must contain. Default: any line is accepted."
                                type: string
                                minLength: 1
                                maxLength: 256
                          http:
                            description: Sends an HTTP GET request.
                            type: object
                            properties:
                              path:
                                default: /
                                description: The path of a GET request, with its query. Redirects are not followed.
                                type: string
                                minLength: 1
                                maxLength: 1024
                                pattern: ^\/[!-~]*$
                              expectStatus:
                                description: "The expected status code. Default: any from 200 to 399."
                                type: integer
                                minimum: 100
                                maximum: 599
                              serverName:
                                description: "The Host header. Default: the address."
                                type: string
                                minLength: 1
                                maxLength: 253
                                pattern: ^[A-Za-z0-9]([-A-Za-z0-9.]*[A-Za-z0-9])?$
                          https:
                            description: Sends an HTTP GET request over TLS.
                            type: object
                            properties:
                              path:
                                default: /
                                description: The path of a GET request, with its query. Redirects are not followed.
                                type: string
                                minLength: 1
                                maxLength: 1024
                                pattern: ^\/[!-~]*$
                              expectStatus:
                                description: "The expected status code. Default: any from 200 to 399."
                                type: integer
                                minimum: 100
                                maximum: 599
                              serverName:
                                description: The name by which the server chooses its certificate and its site. The certificate is
                                  not verified.
                                type: string
                                minLength: 1
                                maxLength: 253
                                pattern: ^[A-Za-z0-9]([-A-Za-z0-9.]*[A-Za-z0-9])?$
                          postgres:
                            description: Runs a statement in PostgreSQL.
                            type: object
                            properties:
                              credentialsSecretRef:
                                type: object
                                properties:
                                  name:
                                    type: string
                                    minLength: 1
                                    maxLength: 253
                                    pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                                    description: The name of the Secret.
                                required:
                                  - name
                                description: A Secret of this namespace with the entries username and password. Only the prober
                                  reads it.
                              database:
                                default: postgres
                                description: The database.
                                type: string
                                minLength: 1
                                maxLength: 63
                              query:
                                default: SELECT 1
                                description: The SQL statement. The probe measures disk latency only if the statement writes.
                                type: string
                                minLength: 1
                                maxLength: 1024
                            required:
                              - credentialsSecretRef
                          redis:
                            description: Sends PING to Redis.
                            type: object
                            properties:
                              credentialsSecretRef:
                                type: object
                                properties:
                                  name:
                                    type: string
                                    minLength: 1
                                    maxLength: 253
                                    pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                                    description: The name of the Secret.
                                required:
                                  - name
                                description: A Secret of this namespace with the entries username and password. Only the prober
                                  reads it.
                              tls:
                                description: "Whether the port requires TLS. Default: false."
                                type: boolean
                              serverName:
                                description: The name by which the server chooses its certificate and its site. The certificate is
                                  not verified.
                                type: string
                                minLength: 1
                                maxLength: 253
                                pattern: ^[A-Za-z0-9]([-A-Za-z0-9.]*[A-Za-z0-9])?$
                          mysql:
                            description: Runs a statement in MySQL or MariaDB.
                            type: object
                            properties:
                              credentialsSecretRef:
                                type: object
                                properties:
                                  name:
                                    type: string
                                    minLength: 1
                                    maxLength: 253
                                    pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                                    description: The name of the Secret.
                                required:
                                  - name
                                description: A Secret of this namespace with the entries username and password. Only the prober
                                  reads it.
                              database:
                                description: "The database. Default: none."
                                type: string
                                minLength: 1
                                maxLength: 64
                              query:
                                default: SELECT 1
                                description: The SQL statement. The probe measures disk latency only if the statement writes.
                                type: string
                                minLength: 1
                                maxLength: 1024
                            required:
                              - credentialsSecretRef
                          reconnect:
                            default: false
                            description: Whether each request opens a connection, as some clients do. Otherwise the connection
                              is kept open.
                            type: boolean
                          objective:
                            description: The service level objective (SLO). Without it, the probe is slow when it takes much
                              longer than it usually does.
                            type: object
                            properties:
                              latencyMs:
                                type: integer
                                minimum: 1
                                maximum: 10000
                                description: The target response time, in milliseconds.
                              percent:
                                default: 99
                                description: The percentage of requests that must meet the target.
                                type: integer
                                minimum: 50
                                maximum: 100
                            required:
                              - latencyMs
                        required:
                          - name
                          - port
                        x-kubernetes-validations:
                          - rule: "[has(self.tcp), has(self.tls), has(self.http), has(self.https), has(self.postgres),
                              has(self.redis), has(self.mysql)].filter(given, given).size() <= 1"
                            message: must hold at most one of tcp, tls, http, https, postgres, redis, mysql
                      x-kubernetes-list-type: map
                      x-kubernetes-list-map-keys:
                        - name
                    dependsOn:
                      description: The services that the VM depends on. A slowdown in one of them is attributed to its
                        cause there.
                      maxItems: 8
                      type: array
                      items:
                        type: object
                        properties:
                          protectedVm:
                            description: A ProtectedVM of this namespace that has probes of its own.
                            type: string
                            minLength: 1
                            maxLength: 253
                            pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                          service:
                            description: A Service of this namespace. The prober opens connections to its first port.
                            type: string
                            minLength: 1
                            maxLength: 253
                            pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        x-kubernetes-validations:
                          - rule: has(self.protectedVm) != has(self.service)
                            message: must hold either protectedVm or service
                      x-kubernetes-list-type: atomic
                    network:
                      description: How the prober reaches the VM.
                      type: object
                      properties:
                        name:
                          description: "The VM's network on which it is probed, by its name in the VirtualMachine. Default:
                            the first."
                          type: string
                          minLength: 1
                          maxLength: 63
                          pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        attachment:
                          description: "A NetworkAttachmentDefinition of this namespace that gives the prober an address in
                            that network. Default: the one that the VM uses."
                          type: string
                          minLength: 1
                          maxLength: 253
                          pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                    notify:
                      description: "Labels for the watchdog's notifications about this VM, by which Alertmanager chooses
                        receivers: team: payments."
                      type: object
                      additionalProperties:
                        type: string
                        maxLength: 63
                      maxProperties: 8
                      x-kubernetes-validations:
                        - rule: self.all(key, key.matches('^[a-zA-Z][a-zA-Z0-9_]{0,62}$') && !(key in ['alertname',
                            'incident', 'severity', 'source', 'site', 'node', 'component', 'part',
                            'fault', 'guest', 'namespace', 'name']))
                          message: must have names of up to 63 letters, digits and _ that begin with a letter, and none of
                            alertname, incident, severity, source, site, node, component, part,
                            fault, guest, namespace, name
                  description: Probes of the VM's services. When one gets slow, Twinrun reports which layer adds the
                    latency.
              required:
                - mode
                - placement
              x-kubernetes-validations:
                - rule: "has(self.recoverFrom) ? !has(self.virtualMachineRef) : has(self.virtualMachineTemplate) !=
                    has(self.virtualMachineRef)"
                  message: must hold either virtualMachineTemplate or virtualMachineRef or recoverFrom (beside which a
                    virtualMachineTemplate may change the machine)
                - rule: "!has(self.placement.preferredNode) || !has(self.failover) || !has(self.failover.group)"
                  message: "cannot be combined with failover.group, whose VMs follow each other: remove one of the
                    two"
                  fieldPath: .placement.preferredNode
                - rule: has(self.virtualMachineRef) == has(oldSelf.virtualMachineRef) && has(self.recoverFrom) ==
                    has(oldSelf.recoverFrom)
                  message: "cannot change between virtualMachineTemplate, virtualMachineRef and recoverFrom: create
                    another ProtectedVM"
              description: The VM to protect, its placement and its level of availability.
            status:
              type: object
              properties:
                observedGeneration:
                  description: The metadata.generation that this status reflects.
                  type: integer
                  minimum: 0
                conditions:
                  description: "Condition types: Ready, Reconciling, Stalled, InSync, QuorumReachable,
                    LatencyWithinBound, DisksHealthy, LinksHealthy, ComponentsHealthy, PlacementMet,
                    RecoveryPointFresh, ObjectiveMet, StoreRedundant, Running."
                  maxItems: 32
                  type: array
                  items:
                    type: object
                    properties:
                      type:
                        type: string
                        minLength: 1
                        maxLength: 316
                        pattern: ^([a-z0-9]([-a-z0-9.]*[a-z0-9])?\/)?[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$
                        description: The type of the condition.
                      status:
                        type: string
                        enum:
                          - "True"
                          - "False"
                          - Unknown
                        description: Whether the condition is true.
                      observedGeneration:
                        description: The metadata.generation to which the condition refers.
                        type: integer
                        minimum: 0
                      lastTransitionTime:
                        type: string
                        format: date-time
                        description: When the status last changed.
                      reason:
                        type: string
                        minLength: 1
                        maxLength: 1024
                        pattern: ^[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?$
                        description: The machine-readable reason.
                      message:
                        type: string
                        maxLength: 32768
                        description: A human-readable message, with the fix if there is one.
                    required:
                      - type
                      - status
                      - lastTransitionTime
                      - reason
                      - message
                  x-kubernetes-list-type: map
                  x-kubernetes-list-map-keys:
                    - type
                operatorNamespace:
                  description: The namespace of the Lease twinrun-operator. This status is current only while that
                    Lease is renewed.
                  type: string
                  minLength: 1
                  maxLength: 63
                  pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                originNode:
                  description: The node whose replica has the VM's original volumes; empty after that replica was
                    replaced.
                  type: string
                  maxLength: 253
                guest:
                  description: The name of the VM for agents, engines and the quorum, and the name of its GuestPair.
                  type: string
                  minLength: 1
                  maxLength: 63
                  pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                term:
                  description: The term in the quorum's record; every failover or switchover increments it.
                  type: integer
                  minimum: 0
                quorum:
                  description: The quorum that has the VM's record, as its SplitSitePair named it when the VM was
                    created. Absent if that is the quorum of the installation.
                  type: object
                  properties:
                    preferred:
                      minItems: 1
                      maxItems: 4
                      type: array
                      items:
                        type: object
                        properties:
                          host:
                            type: string
                            minLength: 1
                            maxLength: 253
                            description: The host name or IP address.
                          port:
                            type: integer
                            minimum: 1
                            maximum: 65535
                            description: The TCP port.
                        required:
                          - host
                          - port
                      x-kubernetes-list-type: atomic
                      description: Replicas of the VM's initial quorum.
                    alternate:
                      description: Replicas of a second quorum with its own store. The VM's record may be moved there.
                      maxItems: 4
                      type: array
                      items:
                        type: object
                        properties:
                          host:
                            type: string
                            minLength: 1
                            maxLength: 253
                            description: The host name or IP address.
                          port:
                            type: integer
                            minimum: 1
                            maximum: 65535
                            description: The TCP port.
                        required:
                          - host
                          - port
                      x-kubernetes-list-type: atomic
                    inForce:
                      type: string
                      enum:
                        - preferred
                        - alternate
                      description: The desired active quorum. The VM's record determines the actual one; the agents move
                        the record while they reach both quorums.
                  required:
                    - preferred
                    - inForce
                primary:
                  description: The replica that runs the VM.
                  type: object
                  properties:
                    node:
                      type: string
                      minLength: 1
                      maxLength: 63
                      pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                      description: The node of this replica.
                    vmi:
                      type: object
                      properties:
                        namespace:
                          type: string
                          minLength: 1
                          maxLength: 253
                          pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                          description: The namespace of the VMI.
                        name:
                          type: string
                          minLength: 1
                          maxLength: 253
                          pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                          description: The name of the VMI.
                      required:
                        - namespace
                        - name
                      description: The VirtualMachineInstance of this replica.
                  required:
                    - node
                    - vmi
                guestState:
                  type: string
                  enum:
                    - Paused
                    - Asleep
                  description: "Why the VM is not executing on its primary: a user paused it, or it is suspended.
                    Absent while the VM runs."
                power:
                  type: object
                  properties:
                    phase:
                      type: string
                      enum:
                        - Stopping
                        - Stopped
                        - Starting
                      description: The progress of the stop or restart.
                    message:
                      type: string
                      minLength: 1
                      maxLength: 1024
                      description: Why the VM is stopped, or what the operation is waiting for.
                    gracePeriodSeconds:
                      description: The time in seconds that the guest OS has to shut down before it is powered off.
                      type: integer
                      minimum: 0
                    until:
                      description: "Only if a site shutdown has stopped the VM: when it starts again, unless its nodes
                        reboot earlier."
                      type: string
                      format: date-time
                  required:
                    - phase
                    - message
                  description: Present from the beginning of an intended stop until the VM runs again, or has failed
                    to start.
                standby:
                  description: The replica that can take over; absent while there is none.
                  type: object
                  properties:
                    node:
                      type: string
                      minLength: 1
                      maxLength: 63
                      pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                      description: The node of this replica.
                    vmi:
                      type: object
                      properties:
                        namespace:
                          type: string
                          minLength: 1
                          maxLength: 253
                          pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                          description: The namespace of the VMI.
                        name:
                          type: string
                          minLength: 1
                          maxLength: 253
                          pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                          description: The name of the VMI.
                      required:
                        - namespace
                        - name
                      description: The VirtualMachineInstance of this replica.
                    lagMs:
                      description: The age in milliseconds of the newest state that the standby has acknowledged; absent
                        while that is unknown.
                      type: number
                      minimum: 0
                  required:
                    - node
                    - vmi
                replicas:
                  description: Both replicas as they last reported, also while the VM is stopped or their nodes are
                    down.
                  maxItems: 2
                  type: array
                  items:
                    type: object
                    properties:
                      node:
                        type: string
                        minLength: 1
                        maxLength: 63
                        pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        description: The node of this replica.
                      content:
                        type: object
                        properties:
                          state:
                            type: string
                            enum:
                              - Empty
                              - Inconsistent
                              - Consistent
                            description: "Empty: a volume does not have the VM's data, because it is new, was lost, or belongs
                              to something else. Inconsistent: a resync has copied only some blocks.
                              Consistent: the volumes hold the VM as it was at one time. The VM
                              boots only from a Consistent replica."
                          time:
                            description: For a Consistent replica, the last time at which it is known to have had the VM's
                              current data. Otherwise, when the state began. Absent if unknown, and
                              in a ProtectedVM while the replica is current.
                            type: string
                            format: date-time
                          message:
                            description: Why the replica is not Consistent.
                            type: string
                            minLength: 1
                            maxLength: 1024
                          isCleanStop:
                            description: True if the volumes hold the end of a shutdown with both replicas in sync. Either can
                              then start the VM.
                            type: boolean
                          hasAllCommits:
                            description: True for a standby with durable commits while its primary or the quorum confirms that
                              it is in sync. It boots the VM by itself after a blackout.
                            type: boolean
                          isDisputed:
                            description: True if the disks differ from the other replica's, and nothing shows which one is
                              damaged.
                            type: boolean
                          isChecked:
                            description: True if the volumes of a stopped VM were examined before the deletion of its other
                              replica.
                            type: boolean
                          generation:
                            description: How far the VM's history had come when the volumes were last written; absent if they
                              never were.
                            type: object
                            properties:
                              term:
                                type: integer
                                minimum: 0
                                description: The term of the quorum's record that the volumes belong to.
                              isOwner:
                                type: boolean
                                description: Whether this replica was the primary in that term.
                              recordVersion:
                                type: integer
                                minimum: 0
                                description: The latest version of the record that the primary was known to have seen.
                              termStartVersion:
                                type: integer
                                minimum: 0
                                description: The first version that the primary saw in that term; 0 if unknown.
                              syncedVersion:
                                type: integer
                                minimum: 0
                                description: The version that last declared the replicas in sync in that term; 0 if none.
                              overrideTerm:
                                type: integer
                                minimum: 0
                                description: The term of the latest override; 0 if there was none.
                            required:
                              - term
                              - isOwner
                              - recordVersion
                              - termStartVersion
                              - syncedVersion
                              - overrideTerm
                          serial:
                            description: How far the primary had come with its last standby, as this replica knows it; absent
                              while in sync.
                            type: object
                            properties:
                              lineage:
                                type: string
                                minLength: 1
                                maxLength: 253
                                description: The primary's term, override and volumes. Only serials of the same override and volumes
                                  can be compared.
                              serial:
                                type: integer
                                minimum: 0
                                description: Grows while the VM writes to both replicas. It falls if the primary's server is
                                  reverted.
                            required:
                              - lineage
                              - serial
                          volumes:
                            maxItems: 66
                            type: array
                            items:
                              type: object
                              properties:
                                name:
                                  type: string
                                  minLength: 1
                                  maxLength: 253
                                  description: The name of the disk, or firmware.variables or firmware.tpm for the firmware state.
                                id:
                                  description: The identity of the volume; absent until the VM's data is written to it.
                                  type: string
                                  minLength: 1
                                  maxLength: 64
                                state:
                                  type: string
                                  enum:
                                    - Empty
                                    - Inconsistent
                                    - Consistent
                                  description: The state of this volume.
                              required:
                                - name
                                - state
                            x-kubernetes-list-type: atomic
                            description: The replica's persistent, writable volumes.
                        required:
                          - state
                          - volumes
                        description: What the replica's volumes contain; absent while that is unknown.
                    required:
                      - node
                  x-kubernetes-list-type: map
                  x-kubernetes-list-map-keys:
                    - node
                addresses:
                  maxItems: 64
                  type: array
                  items:
                    type: object
                    properties:
                      network:
                        type: string
                        minLength: 1
                        maxLength: 253
                        description: The name of the network in the VM's spec.
                      address:
                        type: string
                        minLength: 1
                        maxLength: 64
                        description: The VM's first unicast IP address on it.
                    required:
                      - network
                      - address
                  x-kubernetes-list-type: atomic
                  description: The VM's last known addresses. KubeVirt learns most addresses on secondary networks
                    from the guest agent.
                connections:
                  type: string
                  minLength: 1
                  maxLength: 1024
                  description: Whether the VM's open connections survive a failover and a switchover, given its mode
                    and networks.
                links:
                  description: The replication links between the two nodes, as the primary sees them.
                  maxItems: 8
                  type: array
                  items:
                    type: object
                    properties:
                      name:
                        type: string
                        minLength: 1
                        maxLength: 63
                        pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        description: The name of the link.
                      alive:
                        type: boolean
                        description: Whether the other node answers over this link.
                      carriesData:
                        description: Whether checkpoints use this link; heartbeats use all links.
                        type: boolean
                      rttMs:
                        description: The shortest of the last round trips, in milliseconds; absent in HighAvailability,
                          where the status is written only when something happens.
                        type: number
                        minimum: 0
                    required:
                      - name
                      - alive
                  x-kubernetes-list-type: map
                  x-kubernetes-list-map-keys:
                    - name
                checkpoint:
                  description: Metrics of recent checkpoints, updated at most every ten seconds.
                  type: object
                  properties:
                    epoch:
                      description: The number of the newest checkpoint.
                      type: integer
                      minimum: 0
                    perSecond:
                      type: number
                      minimum: 0
                      description: Checkpoints per second.
                    pause:
                      type: object
                      properties:
                        p50Ms:
                          type: number
                          minimum: 0
                          description: The median, in milliseconds.
                        p99Ms:
                          type: number
                          minimum: 0
                          description: The 99th percentile, in milliseconds.
                      required:
                        - p50Ms
                        - p99Ms
                      description: How long the VM is paused for a checkpoint.
                    addedLatency:
                      type: object
                      properties:
                        p50Ms:
                          type: number
                          minimum: 0
                          description: The median, in milliseconds.
                        p99Ms:
                          type: number
                          minimum: 0
                          description: The 99th percentile, in milliseconds.
                      required:
                        - p50Ms
                        - p99Ms
                      description: How long the VM's output is buffered.
                    dirtyPagesP50:
                      type: number
                      minimum: 0
                      description: The median number of memory pages that change between two checkpoints.
                  required:
                    - perSecond
                    - pause
                    - addedLatency
                    - dirtyPagesP50
                disks:
                  description: The VM's disks.
                  maxItems: 64
                  type: array
                  items:
                    type: object
                    properties:
                      name:
                        type: string
                        minLength: 1
                        maxLength: 253
                        description: The name of the disk in the VM's spec.
                      syncPercent:
                        type: number
                        minimum: 0
                        maximum: 100
                        description: How much of the disk the standby has, in percent.
                    required:
                      - name
                      - syncPercent
                  x-kubernetes-list-type: map
                  x-kubernetes-list-map-keys:
                    - name
                resync:
                  description: The resync in progress, if any.
                  type: object
                  properties:
                    percent:
                      type: number
                      minimum: 0
                      maximum: 100
                      description: How much of memory and disks the standby has, in percent.
                    leftBytes:
                      type: integer
                      minimum: 0
                      description: The number of bytes that remain to be copied.
                    secondsLeft:
                      description: The estimated time remaining; absent while unknown.
                      type: integer
                      minimum: 0
                  required:
                    - percent
                    - leftBytes
                verification:
                  description: Whether memory and disks of the standby are equal to those of the VM, compared by
                    hashes; absent if they were never compared.
                  type: object
                  properties:
                    percent:
                      description: The progress of the comparison under way, in percent; absent while there is none.
                      type: number
                      minimum: 0
                      maximum: 100
                    isRequired:
                      description: True while the standby may be stale, as after an upgrade from 0.3.0. Switchovers wait
                        for its comparison.
                      type: boolean
                    last:
                      description: The last comparison that was completed.
                      type: object
                      properties:
                        at:
                          type: string
                          format: date-time
                          description: When the comparison ended.
                        epoch:
                          type: integer
                          minimum: 0
                          description: The newest checkpoint that was compared.
                        comparedBytes:
                          type: integer
                          minimum: 0
                          description: How many bytes of memory and disks were compared; of the disks alone if the standby has
                            no memory of the VM.
                        differingBytes:
                          type: integer
                          minimum: 0
                          description: How many bytes differed at the standby.
                        leftBytes:
                          type: integer
                          minimum: 0
                          description: How many of these bytes still differ. Memory is copied again, but disk data is not.
                        unknownBytes:
                          type: integer
                          minimum: 0
                          description: How many bytes could not be compared, because the VM wrote there all the time.
                        isLoadChecked:
                          description: True if the standby's QEMU was shown to load the VM's device state. A HighAvailability
                            standby has none.
                          type: boolean
                        asked:
                          description: The value of the annotation twinrun.dev/verify that asked for the comparison; absent if
                            the schedule did.
                          type: string
                          minLength: 1
                          maxLength: 253
                      required:
                        - at
                        - epoch
                        - comparedBytes
                        - differingBytes
                        - leftBytes
                        - unknownBytes
                    refusal:
                      description: The last comparison that was refused or not completed, if that was later than the last
                        completed one.
                      type: object
                      properties:
                        at:
                          type: string
                          format: date-time
                          description: When the comparison was refused or aborted.
                        message:
                          type: string
                          minLength: 1
                          maxLength: 1024
                          description: Why, with the fix.
                        asked:
                          description: The value of the annotation twinrun.dev/verify that asked for the comparison; absent if
                            the schedule did.
                          type: string
                          minLength: 1
                          maxLength: 253
                      required:
                        - at
                        - message
                lastFailover:
                  description: The last failover.
                  type: object
                  properties:
                    cause:
                      type: string
                      minLength: 1
                      maxLength: 1024
                      description: What had failed, as seen by the replica that took over.
                    at:
                      type: string
                      format: date-time
                      description: When the VM resumed.
                    detectionMs:
                      description: The time from the last contact with the primary until the failover began, in
                        milliseconds; absent if it was not measured.
                      type: integer
                      minimum: 0
                    durationMs:
                      description: How long the VM was paused after the failover began, in milliseconds; absent if it was
                        not measured. Add detectionMs for the whole pause.
                      type: integer
                      minimum: 0
                    epoch:
                      type: integer
                      minimum: 0
                      description: The checkpoint from which the VM resumed.
                  required:
                    - cause
                    - at
                    - epoch
                switchoverFailure:
                  type: object
                  properties:
                    outcome:
                      type: string
                      enum:
                        - Aborted
                        - Rebooted
                      description: "Aborted: the VM continued where it was. Rebooted: the VM lost its memory, and booted
                        from its disks."
                    at:
                      type: string
                      format: date-time
                      description: When the switchover failed.
                    term:
                      type: integer
                      minimum: 0
                      description: The term in which the VM continued or booted.
                    message:
                      type: string
                      minLength: 1
                      maxLength: 1024
                      description: What happened.
                    pausesPlannedWork:
                      type: boolean
                      description: Whether automatic switchovers, renewals and agent upgrades of all VMs wait for `faults
                        clear`.
                  required:
                    - outcome
                    - at
                    - term
                    - message
                    - pausesPlannedWork
                  description: The last switchover that failed.
                stall:
                  type: object
                  properties:
                    reason:
                      type: string
                      enum:
                        - PairLost
                        - LastCopy
                        - RestoreIncomplete
                        - RestoreUnconfirmed
                        - StartFailed
                        - RestartNeeded
                      description: A reason of the condition Stalled.
                    message:
                      type: string
                      minLength: 1
                      maxLength: 4096
                      description: The cause, and what to do.
                  required:
                    - reason
                    - message
                  description: The operator's record of a stall whose cause it cannot observe again. Read the
                    condition Stalled instead.
                deleting:
                  description: True once the operator has begun to delete the VM's objects, its GuestPair among them.
                  type: boolean
                convertsTo:
                  type: string
                  minLength: 1
                  maxLength: 253
                  pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                  description: The VirtualMachine that takes over the VM's disks when the ProtectedVM is deleted.
                    Present only with the annotation twinrun.dev/keep-vm.
                claimHandover:
                  type: object
                  properties:
                    node:
                      type: string
                      minLength: 1
                      maxLength: 63
                      pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                      description: The node of the new claims. The VM switches over to it if it runs on the other one.
                    claims:
                      maxItems: 256
                      type: array
                      items:
                        type: object
                        properties:
                          from:
                            type: string
                            minLength: 1
                            maxLength: 253
                            description: The claim that the VirtualMachine names, which lacks all writes since the VM left it.
                          to:
                            type: string
                            minLength: 1
                            maxLength: 253
                            description: The claim that it gets instead.
                        required:
                          - from
                          - to
                      x-kubernetes-list-type: atomic
                      description: One item for each disk.
                  required:
                    - node
                    - claims
                  description: The claims that an adopted VirtualMachine would get if the protection ended now.
                    Present only if the VM has left that VirtualMachine's own.
                history:
                  description: The history of the VM's nodes and protection state, the latest change first.
                  maxItems: 32
                  type: array
                  items:
                    type: object
                    properties:
                      at:
                        type: string
                        format: date-time
                        description: When it began.
                      primary:
                        description: The node that ran the VM from then on; absent if none did.
                        type: string
                        minLength: 1
                        maxLength: 63
                        pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                      standby:
                        description: The node of the standby; absent if there was none.
                        type: string
                        minLength: 1
                        maxLength: 63
                        pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                      ready:
                        type: boolean
                        description: Whether the VM would have survived the loss of either node.
                      says:
                        type: string
                        minLength: 1
                        maxLength: 256
                        description: A description of the change.
                      by:
                        description: The user who requested the change, for a quorum override or node maintenance.
                        type: string
                        minLength: 1
                        maxLength: 253
                    required:
                      - at
                      - ready
                      - says
                  x-kubernetes-list-type: atomic
                group:
                  description: The group that failover.group names; absent without a group.
                  type: object
                  properties:
                    name:
                      type: string
                      minLength: 1
                      maxLength: 63
                      pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                      description: The name of the group.
                    node:
                      description: The node on which the VMs of the group run, or to which they are moving.
                      type: string
                      minLength: 1
                      maxLength: 63
                      pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                    members:
                      minItems: 1
                      maxItems: 64
                      type: array
                      items:
                        type: object
                        properties:
                          name:
                            type: string
                            minLength: 1
                            maxLength: 253
                            pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                            description: The ProtectedVM.
                          primary:
                            description: The node that runs the VM; absent while no node does.
                            type: string
                            minLength: 1
                            maxLength: 63
                            pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        required:
                          - name
                      x-kubernetes-list-type: map
                      x-kubernetes-list-map-keys:
                        - name
                      description: The VMs of the group that have their nodes already, the oldest first.
                  required:
                    - name
                    - members
                hardware:
                  type: object
                  properties:
                    phase:
                      type: string
                      enum:
                        - Applied
                        - Growing
                        - RestartRequired
                        - Restarting
                        - RollingBack
                        - RolledBack
                        - Refused
                      description: The progress of spec.hardware. Growing also covers the change of a CD.
                    message:
                      description: What is pending or has failed; absent in the phase Applied.
                      type: string
                      minLength: 1
                      maxLength: 2048
                    cpus:
                      type: integer
                      minimum: 0
                      description: The number of virtual CPUs.
                    memory:
                      description: The VM's memory.
                      type: string
                      minLength: 1
                      maxLength: 64
                    instancetype:
                      description: The VM's instance type.
                      type: string
                      minLength: 1
                      maxLength: 253
                    disks:
                      description: The VM's disks.
                      maxItems: 256
                      type: array
                      items:
                        type: object
                        properties:
                          name:
                            type: string
                            minLength: 1
                            maxLength: 253
                            description: The name of the disk.
                          claimName:
                            description: The claim that spec.hardware has attached as this disk.
                            type: string
                            minLength: 1
                            maxLength: 253
                            pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                          bytes:
                            description: The size as last reported; absent for a disk that cannot grow.
                            type: integer
                            minimum: 0
                          limit:
                            description: The limit of the disk's growth; absent unless a storage class sets one.
                            type: object
                            properties:
                              bytes:
                                type: integer
                                minimum: 0
                                description: The largest size that fits the claims.
                              message:
                                type: string
                                minLength: 1
                                maxLength: 1024
                                description: Why a claim cannot be expanded, and the fix.
                            required:
                              - bytes
                              - message
                        required:
                          - name
                      x-kubernetes-list-type: atomic
                    interfaces:
                      description: The VM's network interfaces.
                      maxItems: 256
                      type: array
                      items:
                        type: object
                        properties:
                          name:
                            type: string
                            minLength: 1
                            maxLength: 253
                            description: The name of the interface.
                          network:
                            type: string
                            minLength: 1
                            maxLength: 317
                            description: The NetworkAttachmentDefinition, or pod.
                        required:
                          - name
                          - network
                      x-kubernetes-list-type: atomic
                    cdDrive:
                      description: The drive whose CD changes while the VM runs; absent if the VM has none.
                      type: object
                      properties:
                        claimName:
                          description: The claim whose ISO is in the drive, or that a stopped VM gets after its start; absent
                            if the drive is empty.
                          type: string
                          minLength: 1
                          maxLength: 253
                          pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                      x-kubernetes-map-type: atomic
                  required:
                    - phase
                    - cpus
                  description: The hardware that the VM has now, and the progress of a change.
                retiredVolumes:
                  maxItems: 260
                  type: array
                  items:
                    type: object
                    properties:
                      claim:
                        type: string
                        minLength: 1
                        maxLength: 253
                        pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        description: The name of the PersistentVolumeClaim.
                      namespace:
                        type: string
                        minLength: 1
                        maxLength: 253
                        pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        description: The namespace of the claim.
                      uid:
                        type: string
                        minLength: 1
                        maxLength: 64
                        description: The UID of the claim.
                      disk:
                        type: string
                        minLength: 1
                        maxLength: 253
                        description: The name of the disk in the VM's spec, or firmware.state.
                      node:
                        description: The node of the replica that used the volume; absent if that is unknown.
                        type: string
                        minLength: 1
                        maxLength: 63
                        pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                      replica:
                        description: The name of that replica's VMI. Volumes with the same replica and namespace belong
                          together.
                        type: string
                        minLength: 1
                        maxLength: 253
                        pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                      reason:
                        type: string
                        enum:
                          - Replaced
                          - Diverged
                          - Detached
                          - Unknown
                        description: "Replaced: the primary continues its content, so it is deleted once the new standby is
                          in sync. Diverged: it may have writes that the primary lacks. Detached:
                          its disk was detached. Unknown: there is no record of it. The last three
                          stay until they are released, unless the node of a Diverged volume proves
                          it to be Replaced."
                      since:
                        description: When the volume was retired; absent if that is unknown.
                        type: string
                        format: date-time
                      content:
                        description: The content as its replica last reported it; absent if that is unknown.
                        type: object
                        properties:
                          state:
                            type: string
                            enum:
                              - Empty
                              - Inconsistent
                              - Consistent
                            description: The state of the content.
                          time:
                            description: The time that the replica reported with that state.
                            type: string
                            format: date-time
                        required:
                          - state
                      isNewest:
                        description: "For a detached disk: whether the VM last ran from this copy."
                        type: boolean
                      isUserOwned:
                        description: Whether the claim is the user's own. Twinrun never deletes it.
                        type: boolean
                    required:
                      - claim
                      - namespace
                      - uid
                      - disk
                      - reason
                  x-kubernetes-list-type: atomic
                  description: Volumes with data of the VM that no replica uses; absent while there are none.
                staleClaims:
                  maxItems: 260
                  type: array
                  items:
                    type: string
                    minLength: 1
                    maxLength: 253
                    pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                  x-kubernetes-list-type: atomic
                  description: The claims in this namespace that may lack writes of the VM, such as those of a standby
                    that is not in sync. An admission policy denies their snapshots and clones.
                volumeRelease:
                  type: object
                  properties:
                    id:
                      type: string
                      minLength: 1
                      maxLength: 64
                      description: The ID that the requester chose.
                    uids:
                      maxItems: 260
                      type: array
                      items:
                        type: string
                        minLength: 1
                        maxLength: 64
                      x-kubernetes-list-type: atomic
                      description: The UIDs of the claims to release.
                    phase:
                      type: string
                      enum:
                        - Deleting
                        - Succeeded
                        - Failed
                      description: "Failed: the request was refused, and deleted nothing."
                    message:
                      type: string
                      minLength: 1
                      maxLength: 1024
                      description: The progress, result or error.
                  required:
                    - id
                    - uids
                    - phase
                    - message
                  description: The latest request to release retired volumes.
                cpu:
                  type: object
                  properties:
                    model:
                      type: string
                      minLength: 1
                      maxLength: 256
                      description: The CPU model of both replicas.
                    lostModel:
                      description: The model that the VM would have without protection, on the node of its start; absent
                        if it is the same.
                      type: string
                      minLength: 1
                      maxLength: 256
                    lostFeatures:
                      description: The features of that node which the VM does not have, because its other node lacks
                        them.
                      maxItems: 256
                      type: array
                      items:
                        type: string
                        minLength: 1
                        maxLength: 63
                      x-kubernetes-list-type: atomic
                  required:
                    - model
                  description: The VM's CPU; absent if KubeVirt's node labels name no model.
                liveProtection:
                  type: object
                  properties:
                    phase:
                      type: string
                      enum:
                        - Preparing
                        - Disks
                        - Memory
                        - Switch
                        - Moved
                        - Refused
                      description: "Preparing: the second node is being prepared. Disks, Memory: these are copied while
                        the VM runs. Switch: the VM is paused and changes nodes. Moved: it runs
                        under Twinrun. Refused: it runs as before, unprotected."
                    sourceNode:
                      description: The node on which the VM ran when the migration began.
                      type: string
                      minLength: 1
                      maxLength: 63
                      pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                    targetNode:
                      description: The node to which the VM migrates.
                      type: string
                      minLength: 1
                      maxLength: 63
                      pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                    attempt:
                      description: The number of the attempt, from 1; absent before the first one.
                      type: integer
                      minimum: 0
                    percent:
                      description: How much of disks and memory the second node has, in percent.
                      type: number
                      minimum: 0
                      maximum: 100
                    leftBytes:
                      description: How many bytes of disks and memory are still to be copied.
                      type: integer
                      minimum: 0
                    secondsLeft:
                      description: The estimated time remaining; absent while that is unknown.
                      type: integer
                      minimum: 0
                    pauseMs:
                      description: "With Moved: how long the VM was paused, in milliseconds; absent if it could not be
                        measured."
                      type: integer
                      minimum: 0
                    neededPauseMs:
                      description: "With MemoryTooBusy: a value of spec.liveProtection.maxPauseMs with which the VM could
                        have moved."
                      type: integer
                      minimum: 0
                    reason:
                      description: "With Refused: why the VM cannot be protected without a restart."
                      type: string
                      enum:
                        - CalledOff
                        - SourceNotFound
                        - OwnedElsewhere
                        - MigrationBlocked
                        - MachineDiffers
                        - MemoryTooBusy
                        - DisksTooBusy
                        - TargetLost
                        - Interrupted
                        - PodNetwork
                        - InstanceDiffers
                        - GuestPaused
                        - NoTargetNode
                        - LauncherOlder
                        - TargetNotStarted
                        - SourceNodeUnfit
                        - DiskNotCopied
                        - AgentOutdated
                    message:
                      description: What the migration is waiting for, or why it failed.
                      type: string
                      minLength: 1
                      maxLength: 2048
                    since:
                      description: When this phase began.
                      type: string
                      format: date-time
                    instanceUid:
                      description: The UID of the source VirtualMachineInstance.
                      type: string
                      minLength: 1
                      maxLength: 63
                    generation:
                      description: "With Refused: the metadata.generation that was refused. After a change of the spec it
                        is tried again."
                      type: integer
                      minimum: 0
                  required:
                    - phase
                  description: The status of live protection; absent if the VM was started under protection.
                recovery:
                  type: object
                  properties:
                    request:
                      type: string
                      minLength: 1
                      maxLength: 2048
                      description: The request being processed; if spec.recoverFrom differs from it, the recovery
                        restarts.
                    use:
                      type: string
                      enum:
                        - Test
                        - Takeover
                      description: What the point is used for.
                    guest:
                      type: string
                      minLength: 1
                      maxLength: 253
                      description: The VM, as the vault knows it.
                    uid:
                      type: string
                      minLength: 1
                      maxLength: 253
                      description: The uid of the VM.
                    site:
                      type: string
                      minLength: 1
                      maxLength: 253
                      description: The site that the VM comes from.
                    point:
                      type: integer
                      minimum: 0
                      description: The number of the recovery point.
                    at:
                      type: string
                      format: date-time
                      description: The time of the recovery point.
                    firmwareUuid:
                      description: The firmware UUID under which the VM's TPM state and UEFI variables are restored.
                      type: string
                      minLength: 1
                      maxLength: 36
                    copiedPoint:
                      description: The recovery point from which the disks were restored while the VM still ran at the
                        source site.
                      type: integer
                      minimum: 0
                    generation:
                      description: The number of the VM's site failovers, including this recovery. Absent for a test.
                      type: integer
                      minimum: 0
                    disks:
                      maxItems: 64
                      type: array
                      items:
                        type: object
                        properties:
                          name:
                            type: string
                            minLength: 1
                            maxLength: 253
                            description: The disk, as the vault knows it.
                          claim:
                            type: string
                            minLength: 1
                            maxLength: 253
                            pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                            description: The PersistentVolumeClaim that the disk is in.
                          bytes:
                            type: integer
                            minimum: 0
                            description: The size of the disk.
                          filledBytes:
                            type: integer
                            minimum: 0
                            description: The number of bytes restored.
                        required:
                          - name
                          - claim
                          - bytes
                          - filledBytes
                      x-kubernetes-list-type: atomic
                      description: The VM's disks.
                    completedAt:
                      description: When the disks were restored and the VirtualMachine was created.
                      type: string
                      format: date-time
                    test:
                      description: The result of the test.
                      type: object
                      properties:
                        result:
                          type: string
                          enum:
                            - Passed
                            - Unproven
                            - Failed
                          description: "Passed: the readiness probe or the guest agent responded. Unproven: the VM runs, and
                            has neither."
                        message:
                          type: string
                          minLength: 1
                          maxLength: 4096
                          description: Details of the result.
                        at:
                          type: string
                          format: date-time
                          description: The time of the result.
                        durationSeconds:
                          description: The age of the test VM at that time.
                          type: integer
                          minimum: 0
                      required:
                        - result
                        - message
                        - at
                    return:
                      type: object
                      properties:
                        id:
                          type: string
                          minLength: 1
                          maxLength: 63
                          description: The vault's ID of this failback.
                        phase:
                          type: string
                          enum:
                            - Asked
                            - Sending
                            - Copying
                            - Stopping
                            - Finishing
                            - Returned
                            - CalledOff
                            - Overtaken
                          description: "Asked: the vault has not accepted yet. Sending: the vault receives the VM's changes.
                            Copying: the source site receives them while the VM runs. Stopping: the
                            VM is paused and the rest is sent. Finishing: the source site receives
                            the rest. Returned: that site owns the VM again. CalledOff: cancelled;
                            the VM stays here. Overtaken: the VM was started elsewhere during the
                            failback, and stays stopped here."
                        message:
                          type: string
                          minLength: 1
                          maxLength: 2048
                          description: A human-readable description of the phase.
                        obstacle:
                          description: What blocks the failback, with the fix.
                          type: string
                          minLength: 1
                          maxLength: 2048
                        since:
                          type: string
                          format: date-time
                          description: When the failback was requested.
                        vault:
                          description: Where the VM's nodes reach the vault; absent until the vault has agreed.
                          type: object
                          properties:
                            host:
                              type: string
                              minLength: 1
                              maxLength: 253
                              description: The host name or IP address.
                            port:
                              type: integer
                              minimum: 1
                              maximum: 65535
                              description: The TCP port.
                          required:
                            - host
                            - port
                        crossedBytes:
                          description: The number of bytes sent to the source site.
                          type: integer
                          minimum: 0
                      required:
                        - id
                        - phase
                        - message
                        - since
                      description: The VM's failback to its source site, requested by the annotation twinrun.dev/return.
                  required:
                    - request
                    - use
                    - guest
                    - uid
                    - site
                    - point
                    - at
                    - disks
                  description: The recovery point from which the VM is created, and the progress of the recovery.
                faults:
                  description: "Components of the VM's replicas that failed: those out of service first, then the
                    latest faults."
                  maxItems: 32
                  type: array
                  items:
                    type: object
                    properties:
                      node:
                        type: string
                        minLength: 1
                        maxLength: 63
                        pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        description: The node that the component belongs to.
                      component:
                        type: string
                        minLength: 1
                        maxLength: 300
                        pattern: ^(host|agent|engine|qemu|devices|memory|(disk|link|uplink)\/[^\s]+)$
                        description: "What failed: host, agent, engine, qemu, devices, memory, disk/NAME, link/NAME or
                          uplink/NAME."
                      code:
                        type: string
                        minLength: 1
                        maxLength: 64
                        pattern: ^[A-Z][A-Za-z0-9]*$
                        description: The machine-readable fault code.
                      message:
                        type: string
                        minLength: 1
                        maxLength: 1024
                        description: A human-readable description of the fault.
                      firstAt:
                        type: string
                        format: date-time
                        description: When the fault was seen for the first time.
                      lastAt:
                        type: string
                        format: date-time
                        description: When the fault was seen last.
                      count:
                        type: integer
                        minimum: 0
                        description: How often the fault was seen.
                      repairedAt:
                        description: When the component worked again after the fault; absent while it does not work.
                        type: string
                        format: date-time
                      incidents:
                        maxItems: 16
                        type: array
                        items:
                          type: string
                          format: date-time
                        x-kubernetes-list-type: atomic
                        description: When the fault put the component out of service, within the last hour.
                      done:
                        type: string
                        minLength: 1
                        maxLength: 1024
                        description: The action that Twinrun takes.
                      remedy:
                        type: string
                        minLength: 1
                        maxLength: 1024
                        description: The recommended user action.
                      state:
                        type: string
                        enum:
                          - Isolated
                          - OutOfService
                          - InService
                        description: "OutOfService: the component does not work. InService: it works again. Isolated: it
                          failed repeatedly, and is not used for a new replica until a user clears
                          it (kubectl twinrun faults clear)."
                      clearedAt:
                        description: When a user last cleared the component; earlier faults no longer count.
                        type: string
                        format: date-time
                    required:
                      - node
                      - component
                      - code
                      - message
                      - firstAt
                      - lastAt
                      - count
                      - incidents
                      - done
                      - remedy
                      - state
                  x-kubernetes-list-type: atomic
                hardwareFaults:
                  description: Hardware faults of the VM's nodes; absent while there are none.
                  maxItems: 32
                  type: array
                  items:
                    type: object
                    properties:
                      node:
                        type: string
                        minLength: 1
                        maxLength: 63
                        pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        description: The node that the part belongs to.
                      part:
                        type: string
                        minLength: 1
                        maxLength: 253
                        description: The part as KIND/NAME, with @SLOT where Linux knows the slot.
                      code:
                        type: string
                        minLength: 1
                        maxLength: 64
                        pattern: ^[A-Z][A-Za-z0-9]*$
                        description: The machine-readable fault code.
                      predictsLoss:
                        type: boolean
                        description: Whether the fault predicts the loss of the node or of its data. If not, it only needs
                          attention.
                      message:
                        type: string
                        minLength: 1
                        maxLength: 1024
                        description: A human-readable description of the fault.
                      since:
                        type: string
                        format: date-time
                        description: When the fault began.
                      remedy:
                        type: string
                        minLength: 1
                        maxLength: 1024
                        description: The recommended user action.
                    required:
                      - node
                      - part
                      - code
                      - predictsLoss
                      - message
                      - since
                      - remedy
                  x-kubernetes-list-type: atomic
                disasterRecovery:
                  type: object
                  properties:
                    policy:
                      type: string
                      minLength: 1
                      maxLength: 63
                      pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                      description: The DRPolicy.
                    objectiveSeconds:
                      type: integer
                      minimum: 0
                      description: The RPO, in seconds.
                    newestPoint:
                      description: The time of the latest recovery point; absent while there is none.
                      type: string
                      format: date-time
                    ageSeconds:
                      description: The age of the newest point when it was last reported, which is about once a minute.
                      type: integer
                      minimum: 0
                    backlogBytes:
                      description: The number of bytes not yet sent to the vault.
                      type: integer
                      minimum: 0
                    notFrozen:
                      type: object
                      properties:
                        at:
                          type: string
                          format: date-time
                          description: When the recovery point was created.
                        message:
                          type: string
                          minLength: 1
                          maxLength: 1024
                          description: A human-readable reason.
                      required:
                        - at
                        - message
                      description: Why the file systems were not frozen at the last attempt. Absent if they were, and with
                        consistency Crash.
                    notTogether:
                      type: object
                      properties:
                        at:
                          type: string
                          format: date-time
                          description: When the recovery point was created.
                        message:
                          type: string
                          minLength: 1
                          maxLength: 1024
                          description: A human-readable reason.
                      required:
                        - at
                        - message
                      description: Why the last recovery point does not show the same moment as those of the other VMs in
                        the failover group. Absent if it does, and without a group.
                    lastTest:
                      description: The vault's last test of a point of the VM; absent before the first one.
                      type: object
                      properties:
                        at:
                          type: string
                          format: date-time
                          description: The time of the test.
                        passed:
                          type: boolean
                          description: Whether the test passed.
                        message:
                          type: string
                          maxLength: 1024
                          description: Details of the result.
                      required:
                        - at
                        - passed
                        - message
                    fullInDays:
                      description: Whole days until the vault is full, at the present growth; absent while that is a week
                        or more.
                      type: integer
                      minimum: 0
                    points:
                      description: The points, the newest first. Of more than 64, the newest 32 and a sample of the older
                        ones.
                      maxItems: 64
                      type: array
                      items:
                        type: object
                        properties:
                          number:
                            type: integer
                            minimum: 0
                            description: The number of the point; it counts up for each VM.
                          at:
                            type: string
                            format: date-time
                            description: The time of the recovery point.
                          kind:
                            type: string
                            enum:
                              - Crash
                              - Application
                            description: "Crash: the disks are as after a loss of power. Application: the VM's file systems were
                              frozen."
                          group:
                            description: Points of this group with the same time are consistent across its VMs. Absent for an
                              independent point.
                            type: string
                            minLength: 1
                            maxLength: 317
                          bytes:
                            type: integer
                            minimum: 0
                            description: How much was sent for the point.
                          memory:
                            description: Whether the point includes the VM's memory, so that the VM can resume from it.
                            type: boolean
                          lockedUntil:
                            description: Nobody can remove the point before this time.
                            type: string
                            format: date-time
                          test:
                            description: The last test of the point.
                            type: object
                            properties:
                              at:
                                type: string
                                format: date-time
                                description: The time of the test.
                              passed:
                                type: boolean
                                description: Whether the test passed.
                              message:
                                type: string
                                maxLength: 1024
                                description: Details of the result.
                            required:
                              - at
                              - passed
                              - message
                        required:
                          - number
                          - at
                          - kind
                          - bytes
                      x-kubernetes-list-type: atomic
                    countedSince:
                      description: "The start of the RPO history: the first recovery point, or the end of the violations
                        that were dropped."
                      type: string
                      format: date-time
                    lapses:
                      description: "RPO violations: periods in which the latest point was too old or its age unknown, the
                        latest first. A period with the reason NotRunning, NotReported, NotObserved
                        or Superseded counts neither as met nor as missed."
                      maxItems: 32
                      type: array
                      items:
                        type: object
                        properties:
                          from:
                            type: string
                            format: date-time
                            description: When the period began.
                          until:
                            description: When it ended; absent while it lasts.
                            type: string
                            format: date-time
                          reason:
                            type: string
                            minLength: 1
                            maxLength: 64
                            description: "The reason that the condition RecoveryPointFresh had, or NotObserved: no operator
                              ran."
                        required:
                          - from
                          - reason
                      x-kubernetes-list-type: atomic
                  required:
                    - policy
                    - objectiveSeconds
                  description: The recovery points of the VM; absent without spec.disasterRecovery.
                snapshots:
                  type: object
                  properties:
                    items:
                      maxItems: 32
                      type: array
                      items:
                        type: object
                        properties:
                          name:
                            type: string
                            minLength: 1
                            maxLength: 63
                            description: The name of the snapshot.
                          point:
                            type: integer
                            minimum: 0
                            description: The number of its recovery point.
                          at:
                            type: string
                            format: date-time
                            description: The time of the recovery point.
                          kind:
                            type: string
                            enum:
                              - Crash
                              - Application
                            description: "Application: the VM's file systems were frozen."
                          damaged:
                            description: Whether the vault has found damage in the point.
                            type: boolean
                        required:
                          - name
                          - point
                          - at
                          - kind
                      x-kubernetes-list-type: atomic
                      description: The snapshots as the vault last listed them, the newest first.
                    request:
                      type: object
                      properties:
                        id:
                          type: string
                          minLength: 1
                          maxLength: 64
                          description: The ID that the requester chose.
                        action:
                          type: string
                          enum:
                            - Take
                            - Delete
                            - Restore
                            - Copy
                          description: The requested action. Copy restores one disk into a new claim.
                        target:
                          type: string
                          minLength: 1
                          maxLength: 63
                          description: The name of a snapshot. For Restore and Copy it can also be the number of a recovery
                            point.
                        claim:
                          description: "For Copy: the name of the new PersistentVolumeClaim."
                          type: string
                          minLength: 1
                          maxLength: 253
                          pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        disk:
                          description: "For Copy: the name of the disk."
                          type: string
                          minLength: 1
                          maxLength: 253
                        requestedBy:
                          description: The user who made the request. Absent if the request named nobody.
                          type: string
                          minLength: 1
                          maxLength: 1024
                        phase:
                          type: string
                          enum:
                            - Pending
                            - Stopping
                            - Copying
                            - Finishing
                            - Starting
                            - Succeeded
                            - Failed
                          description: "Pending: the vault is being asked, or a claim is filled. From Stopping to Starting:
                            the VM is not available."
                        since:
                          type: string
                          format: date-time
                          description: When the phase began.
                        task:
                          type: string
                          minLength: 1
                          maxLength: 128
                          description: The ID of the task.
                        result:
                          description: The result of the copy, while the VM is being started again.
                          type: object
                          properties:
                            hasFailed:
                              type: boolean
                              description: Whether the copy has failed.
                            message:
                              type: string
                              minLength: 1
                              maxLength: 1024
                              description: The progress, result or error.
                          required:
                            - hasFailed
                            - message
                        message:
                          type: string
                          minLength: 1
                          maxLength: 1024
                          description: The progress, result or error.
                        point:
                          description: The number of the target's recovery point, once it is known.
                          type: integer
                          minimum: 0
                        savedAs:
                          description: The snapshot that stores the disks as they were before the restore.
                          type: string
                          minLength: 1
                          maxLength: 63
                        isLastResort:
                          description: True if no replica had a complete copy when the restore was requested. It may then
                            overwrite lost volumes.
                          type: boolean
                      required:
                        - id
                        - action
                        - target
                        - phase
                        - since
                        - task
                        - message
                      description: The latest request.
                    restoredTask:
                      description: The task of a restore that the standby has not received yet. A replica without it does
                        not boot.
                      type: string
                      minLength: 1
                      maxLength: 128
                  description: Named recovery points, and the latest request to take, delete or restore one.
                monitoring:
                  type: object
                  properties:
                    at:
                      type: string
                      format: date-time
                      description: When these metrics were collected.
                    target:
                      description: The target of the probes; absent while no address is known.
                      type: object
                      properties:
                        network:
                          type: string
                          minLength: 1
                          maxLength: 253
                          description: The VM's network, by its name in the VirtualMachine.
                        address:
                          type: string
                          minLength: 1
                          maxLength: 45
                          description: The last known address of the VM in that network.
                      required:
                        - network
                        - address
                    probes:
                      maxItems: 8
                      type: array
                      items:
                        type: object
                        properties:
                          name:
                            type: string
                            minLength: 1
                            maxLength: 63
                            pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                            description: The name of the probe.
                          state:
                            type: string
                            enum:
                              - Met
                              - Slow
                              - Failing
                              - Unknown
                            description: "Met: responds in time. Slow: responds too late. Failing: responds incorrectly or not
                              at all. Unknown: not measured."
                          latencyMs:
                            description: The mean time of the last requests, in milliseconds.
                            type: number
                            minimum: 0
                          healthyMs:
                            description: The same in the last healthy window; absent if there was none.
                            type: number
                            minimum: 0
                          withinPercent:
                            description: The percentage of recent requests that met the SLO.
                            type: number
                            minimum: 0
                            maximum: 100
                          roundTripsCount:
                            description: The round trips of one request. In FaultTolerant each of them waits for a checkpoint.
                            type: integer
                            minimum: 0
                          trouble:
                            description: Why the probe fails or is not measured, with the fix.
                            type: string
                            minLength: 1
                            maxLength: 512
                          certificateExpiresAt:
                            description: When the service's TLS certificate expires.
                            type: string
                            format: date-time
                          warning:
                            description: Why clients may fail although the probe succeeds, with the fix.
                            type: string
                            minLength: 1
                            maxLength: 512
                        required:
                          - name
                          - state
                      x-kubernetes-list-type: atomic
                      description: The result of each probe.
                    slowdown:
                      description: The current or most recent slowdown; absent if there was none.
                      type: object
                      properties:
                        probe:
                          type: string
                          minLength: 1
                          maxLength: 63
                          pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                          description: The probe that is slowed down most.
                        since:
                          type: string
                          format: date-time
                          description: When the slowdown began.
                        until:
                          description: When it ended; absent while it lasts.
                          type: string
                          format: date-time
                        latencyMs:
                          type: number
                          minimum: 0
                          description: The mean time of a request, in milliseconds.
                        healthyMs:
                          description: "The same in the last healthy window. Absent if there was none: then shares are parts
                            of the whole time."
                          type: number
                          minimum: 0
                        causes:
                          maxItems: 2
                          type: array
                          items:
                            type: string
                            enum:
                              - ClientLink
                              - Dependency
                              - GuestLoad
                              - GuestMemory
                              - ProcessorLimit
                              - NodeProcessor
                              - Engine
                              - Disk
                              - StandbyDisk
                              - ReplicationLink
                              - Resync
                          x-kubernetes-list-type: atomic
                          description: "The layer that explains it, or two together; empty: unknown."
                        shares:
                          maxItems: 11
                          type: array
                          items:
                            type: object
                            properties:
                              layer:
                                type: string
                                enum:
                                  - ClientLink
                                  - Dependency
                                  - GuestLoad
                                  - GuestMemory
                                  - ProcessorLimit
                                  - NodeProcessor
                                  - Engine
                                  - Disk
                                  - StandbyDisk
                                  - ReplicationLink
                                  - Resync
                                description: The source of the latency.
                              ms:
                                type: number
                                minimum: 0
                                description: The layer's part of the extra time, in milliseconds.
                              subject:
                                description: "The affected resource, such as: volume orders-data on node-a."
                                type: string
                                minLength: 1
                                maxLength: 512
                            required:
                              - layer
                              - ms
                          x-kubernetes-list-type: atomic
                          description: What each layer explains, the largest part first.
                        unexplainedMs:
                          type: number
                          minimum: 0
                          description: What no layer explains, in milliseconds.
                        unmeasured:
                          description: Layers whose metrics are missing.
                          maxItems: 11
                          type: array
                          items:
                            type: string
                            enum:
                              - ClientLink
                              - Dependency
                              - GuestLoad
                              - GuestMemory
                              - ProcessorLimit
                              - NodeProcessor
                              - Engine
                              - Disk
                              - StandbyDisk
                              - ReplicationLink
                              - Resync
                          x-kubernetes-list-type: set
                        says:
                          type: string
                          minLength: 1
                          maxLength: 1024
                          description: A human-readable diagnosis.
                        changes:
                          description: What changed within a minute of the onset. These are facts, not causes.
                          maxItems: 4
                          type: array
                          items:
                            type: string
                            minLength: 1
                            maxLength: 256
                          x-kubernetes-list-type: atomic
                        remedy:
                          description: The recommended fix.
                          type: object
                          properties:
                            says:
                              type: string
                              minLength: 1
                              maxLength: 512
                              description: The recommended action, or why the obvious one would not help.
                            command:
                              description: The command that does it.
                              type: string
                              minLength: 1
                              maxLength: 512
                          required:
                            - says
                      required:
                        - probe
                        - since
                        - latencyMs
                        - causes
                        - shares
                        - unexplainedMs
                        - says
                    dependencies:
                      description: The state of each entry of dependsOn.
                      maxItems: 8
                      type: array
                      items:
                        type: object
                        properties:
                          kind:
                            type: string
                            enum:
                              - ProtectedVM
                              - Service
                            description: The kind of the object.
                          name:
                            type: string
                            minLength: 1
                            maxLength: 253
                            pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                            description: Its name.
                          state:
                            type: string
                            enum:
                              - Met
                              - Slow
                              - Failing
                              - Unknown
                            description: The state of the dependency.
                          latencyMs:
                            description: The mean time of its last requests, in milliseconds.
                            type: number
                            minimum: 0
                          trouble:
                            description: Why it fails or is not measured, with the fix.
                            type: string
                            minLength: 1
                            maxLength: 512
                        required:
                          - kind
                          - name
                          - state
                      x-kubernetes-list-type: atomic
                    usage:
                      description: Daily resource usage, the latest day first; kubectl twinrun advise reads it.
                      maxItems: 64
                      type: array
                      items:
                        type: object
                        properties:
                          day:
                            type: string
                            minLength: 1
                            maxLength: 10
                            description: The day in UTC, such as 2026-01-31.
                          minutesCount:
                            type: integer
                            minimum: 0
                            description: For how many minutes of the day the VM was measured.
                          vcpusCount:
                            type: integer
                            minimum: 0
                            description: The number of vCPUs.
                          limitCores:
                            description: The VM's CPU limit, in cores; absent without a limit.
                            type: number
                            minimum: 0
                          busiestHourVcpus:
                            type: number
                            minimum: 0
                            description: The 99th percentile of vCPU demand in the VM's busiest hour.
                          busySeconds:
                            type: integer
                            minimum: 0
                            description: The total run time of all vCPUs.
                          throttledSeconds:
                            type: integer
                            minimum: 0
                            description: How long the VM was throttled by its CPU limit.
                          slowdowns:
                            description: The slowdowns of the day by their causes.
                            maxItems: 11
                            type: array
                            items:
                              type: object
                              properties:
                                layer:
                                  type: string
                                  enum:
                                    - ClientLink
                                    - Dependency
                                    - GuestLoad
                                    - GuestMemory
                                    - ProcessorLimit
                                    - NodeProcessor
                                    - Engine
                                    - Disk
                                    - StandbyDisk
                                    - ReplicationLink
                                    - Resync
                                  description: The cause.
                                count:
                                  type: integer
                                  minimum: 0
                                  description: How many slowdowns it caused.
                              required:
                                - layer
                                - count
                            x-kubernetes-list-type: map
                            x-kubernetes-list-map-keys:
                              - layer
                          heldOverObjectiveMinutes:
                            description: The minutes in which an SLO was missed only because of output buffering.
                            type: integer
                            minimum: 0
                        required:
                          - day
                          - minutesCount
                          - vcpusCount
                          - busiestHourVcpus
                          - busySeconds
                          - throttledSeconds
                      x-kubernetes-list-type: map
                      x-kubernetes-list-map-keys:
                        - day
                  required:
                    - at
                    - probes
                  description: The results of spec.monitoring, updated at most every ten seconds; absent without
                    probes.
              description: The observed state of the VM.
              default:
                observedGeneration: 0
---
# Source: twinrun/templates/crds.yaml
# Generated from src/api by make generate: change it there.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  labels:
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
  annotations:
    argocd.argoproj.io/compare-options: IgnoreExtraneous
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    helm.sh/resource-policy: keep
    kustomize.toolkit.fluxcd.io/prune: disabled
  name: splitsitepairs.twinrun.dev
spec:
  group: twinrun.dev
  scope: Cluster
  names:
    kind: SplitSitePair
    listKind: SplitSitePairList
    plural: splitsitepairs
    singular: splitsitepair
    shortNames:
      - ssp
    categories:
      - twinrun
  versions:
    - name: v1alpha1
      served: true
      storage: true
      subresources:
        status: {}
      additionalPrinterColumns:
        - name: Ready
          type: string
          description: Whether both sites can take a replica of a VM.
          jsonPath: .status.conditions[?(@.type=="Ready")].status
        - name: Guests
          type: integer
          description: How many VMs use it.
          jsonPath: .status.guestsCount
        - name: Round trip ms
          type: number
          description: The longest round trip of a VM's best link, in milliseconds.
          jsonPath: .status.roundTripMs
        - name: Max ms
          type: integer
          description: The longest round trip that is allowed, in milliseconds.
          jsonPath: .spec.maxRoundTripMs
        - name: Age
          type: date
          description: Time since the object was created.
          jsonPath: .metadata.creationTimestamp
      schema:
        openAPIV3Schema:
          type: object
          description: Two sites. Every VM that uses the SplitSitePair has one replica in each of them.
          required:
            - spec
          properties:
            apiVersion:
              type: string
            kind:
              type: string
            metadata:
              type: object
            spec:
              type: object
              properties:
                sites:
                  minItems: 2
                  maxItems: 2
                  type: array
                  items:
                    type: object
                    properties:
                      name:
                        type: string
                        minLength: 1
                        maxLength: 63
                        pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        description: The name of the site.
                      nodeSelector:
                        type: object
                        additionalProperties:
                          type: string
                          maxLength: 63
                        maxProperties: 32
                        x-kubernetes-validations:
                          - rule: size(self) > 0
                            message: must hold at least one label
                        description: Labels that all nodes of this site have, and no node of the other site.
                    required:
                      - name
                      - nodeSelector
                  x-kubernetes-list-type: map
                  x-kubernetes-list-map-keys:
                    - name
                  x-kubernetes-validations:
                    - rule: size(self) != 2 || self[0].nodeSelector != self[1].nodeSelector
                      message: must not select the same nodes twice
                  description: The two sites. A VM starts in the first.
                quorum:
                  type: object
                  properties:
                    preferred:
                      minItems: 1
                      maxItems: 4
                      type: array
                      items:
                        type: string
                        minLength: 1
                        maxLength: 261
                        pattern: ^([a-z0-9]([-a-z0-9.]*[a-z0-9])?|\[[0-9a-f:.]+\]):[0-9]{1,5}$
                      x-kubernetes-list-type: atomic
                      description: The address of the quorum server at a witness site. Several addresses are replicas with
                        one store.
                    alternate:
                      description: A second quorum server with its own store. A VM's record is moved there when a site
                        does not reach the preferred quorum server, but both sites reach the second
                        one. It is moved back when both sites reach the preferred quorum server
                        again.
                      minItems: 1
                      maxItems: 4
                      type: array
                      items:
                        type: string
                        minLength: 1
                        maxLength: 261
                        pattern: ^([a-z0-9]([-a-z0-9.]*[a-z0-9])?|\[[0-9a-f:.]+\]):[0-9]{1,5}$
                      x-kubernetes-list-type: atomic
                  required:
                    - preferred
                  description: Quorum servers for the VMs of these sites, instead of the quorum of the installation. A
                    VM keeps the quorum servers with which it was first started.
                maxRoundTripMs:
                  default: 10
                  description: The longest round trip between the sites, in milliseconds. Every acknowledgement takes
                    one round trip, so it adds to the latency of VMs. If it is longer, the condition
                    RoundTripWithinBound is False, and no new VM is placed on these sites.
                  type: integer
                  minimum: 1
                  maximum: 1000
              required:
                - sites
              description: The nodes of the sites, and how far apart the sites may be.
            status:
              type: object
              properties:
                observedGeneration:
                  description: The metadata.generation that this status reflects.
                  type: integer
                  minimum: 0
                conditions:
                  description: "Condition types: Ready, Reconciling, Stalled, RoundTripWithinBound, QuorumReachable,
                    LinksHealthy."
                  maxItems: 32
                  type: array
                  items:
                    type: object
                    properties:
                      type:
                        type: string
                        minLength: 1
                        maxLength: 316
                        pattern: ^([a-z0-9]([-a-z0-9.]*[a-z0-9])?\/)?[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$
                        description: The type of the condition.
                      status:
                        type: string
                        enum:
                          - "True"
                          - "False"
                          - Unknown
                        description: Whether the condition is true.
                      observedGeneration:
                        description: The metadata.generation to which the condition refers.
                        type: integer
                        minimum: 0
                      lastTransitionTime:
                        type: string
                        format: date-time
                        description: When the status last changed.
                      reason:
                        type: string
                        minLength: 1
                        maxLength: 1024
                        pattern: ^[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?$
                        description: The machine-readable reason.
                      message:
                        type: string
                        maxLength: 32768
                        description: A human-readable message, with the fix if there is one.
                    required:
                      - type
                      - status
                      - lastTransitionTime
                      - reason
                      - message
                  x-kubernetes-list-type: map
                  x-kubernetes-list-map-keys:
                    - type
                sites:
                  description: The state of each site.
                  maxItems: 2
                  type: array
                  items:
                    type: object
                    properties:
                      name:
                        type: string
                        minLength: 1
                        maxLength: 63
                        pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        description: The name of the site.
                      nodesCount:
                        type: integer
                        minimum: 0
                        description: How many nodes the site has.
                      fitNodesCount:
                        type: integer
                        minimum: 0
                        description: How many of these nodes can take a replica of a VM now.
                      quorums:
                        description: The quorums as this site sees them; absent while no VM has a replica in this site.
                        maxItems: 2
                        type: array
                        items:
                          type: object
                          properties:
                            seat:
                              type: string
                              enum:
                                - preferred
                                - alternate
                              description: The role of the quorum server.
                            reachable:
                              type: boolean
                              description: Whether all VMs with a replica in this site reach the quorum.
                            latencyMs:
                              description: The longest time that a request to the quorum takes, in milliseconds.
                              type: number
                              minimum: 0
                            guestsCount:
                              type: integer
                              minimum: 0
                              description: How many VMs with a replica in this site have their record in the quorum.
                          required:
                            - seat
                            - reachable
                            - guestsCount
                        x-kubernetes-list-type: map
                        x-kubernetes-list-map-keys:
                          - seat
                    required:
                      - name
                      - nodesCount
                      - fitNodesCount
                  x-kubernetes-list-type: map
                  x-kubernetes-list-map-keys:
                    - name
                guestsCount:
                  description: How many VMs use this SplitSitePair.
                  type: integer
                  minimum: 0
                links:
                  description: The replication links between the sites.
                  maxItems: 16
                  type: array
                  items:
                    type: object
                    properties:
                      name:
                        type: string
                        minLength: 1
                        maxLength: 63
                        pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        description: The name of the link.
                      guestsCount:
                        type: integer
                        minimum: 0
                        description: How many VMs have this link.
                      aliveCount:
                        type: integer
                        minimum: 0
                        description: For how many of these VMs the link works.
                      dataCount:
                        type: integer
                        minimum: 0
                        description: For how many of these VMs checkpoints use the link.
                      roundTrip:
                        description: The longest round trip of any VM in the last minute, in milliseconds.
                        type: object
                        properties:
                          p50Ms:
                            type: number
                            minimum: 0
                            description: The median.
                          p99Ms:
                            type: number
                            minimum: 0
                            description: The 99th percentile.
                        required:
                          - p50Ms
                          - p99Ms
                    required:
                      - name
                      - guestsCount
                      - aliveCount
                      - dataCount
                  x-kubernetes-list-type: map
                  x-kubernetes-list-map-keys:
                    - name
                roundTripMs:
                  description: The median round trip of each VM over its best link, and of these the longest, in
                    milliseconds. Absent while none is measured. Written every ten seconds at most.
                  type: number
                  minimum: 0
              description: The state of the two sites.
              default:
                observedGeneration: 0
---
# Source: twinrun/templates/crds.yaml
# Generated from src/api by make generate: change it there.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  labels:
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
  annotations:
    argocd.argoproj.io/compare-options: IgnoreExtraneous
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    helm.sh/resource-policy: keep
    kustomize.toolkit.fluxcd.io/prune: disabled
  name: usagehistories.twinrun.dev
spec:
  group: twinrun.dev
  scope: Namespaced
  names:
    kind: UsageHistory
    listKind: UsageHistoryList
    plural: usagehistories
    singular: usagehistory
    shortNames:
      - vmusage
    categories:
      - twinrun-metrics
  versions:
    - name: v1alpha1
      served: true
      storage: true
      subresources:
        status: {}
      additionalPrinterColumns:
        - name: Age
          type: date
          description: Time since the object was created.
          jsonPath: .metadata.creationTimestamp
      schema:
        openAPIV3Schema:
          type: object
          description: A day of resource usage of the ProtectedVM with the same name. The operator writes it.
          required:
            - spec
          properties:
            apiVersion:
              type: string
            kind:
              type: string
            metadata:
              type: object
            spec:
              type: object
              properties:
                protectedVmUid:
                  type: string
                  minLength: 1
                  maxLength: 253
                  description: The UID of the ProtectedVM.
              required:
                - protectedVmUid
              description: The measured VM.
            status:
              type: object
              properties:
                samples:
                  description: Intervals of up to five minutes, the oldest first. Time that was not measured has none.
                  maxItems: 360
                  type: array
                  items:
                    type: object
                    properties:
                      at:
                        type: string
                        format: date-time
                        description: The end of the interval.
                      seconds:
                        type: integer
                        minimum: 0
                        description: The length of the interval.
                      cpuPercent:
                        description: The average load of all vCPUs, from 0 to 100.
                        type: number
                        minimum: 0
                      memoryMiB:
                        description: The memory in use, without reclaimable caches. Absent unless the VM's balloon driver
                          reports it.
                        type: integer
                        minimum: 0
                      iops:
                        description: Disk requests per second.
                        type: number
                        minimum: 0
                      packets:
                        description: Network packets sent per second.
                        type: number
                        minimum: 0
                      p50Ms:
                        description: The median added latency, averaged over the interval.
                        type: number
                        minimum: 0
                      p99Ms:
                        description: The highest sampled 99th percentile of the added latency.
                        type: number
                        minimum: 0
                    required:
                      - at
                      - seconds
                  x-kubernetes-list-type: atomic
              description: The recorded usage.
---
# Source: twinrun/templates/agent/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: twinrun-agent
  labels:
    app.kubernetes.io/component: agent
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
rules:
  # The agent requests its certificate; the operator approves and signs it.
  - apiGroups: [certificates.k8s.io]
    resources: [certificatesigningrequests]
    verbs: [create, get, list, watch]
---
# Source: twinrun/templates/aggregated-roles.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: twinrun-edit
  labels:
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
  - apiGroups: [twinrun.dev]
    resources: [protectedvms]
    verbs: [create, update, patch, delete, deletecollection]
  # Console access includes keyboard input. KubeVirt grants it to the same roles.
  - apiGroups: [subresources.twinrun.dev]
    resources: [protectedvms/screen, protectedvms/serial]
    verbs: [get]
---
# Source: twinrun/templates/aggregated-roles.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: twinrun-view
  labels:
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
    rbac.authorization.k8s.io/aggregate-to-view: "true"
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
  - apiGroups: [twinrun.dev]
    resources: [protectedvms]
    verbs: [get, list, watch]
  - apiGroups: [twinrun.dev]
    resources: [protectedvms/status]
    verbs: [get]
  - apiGroups: [twinrun.dev]
    resources: [usagehistories]
    verbs: [get, list, watch]
  # Cluster-scoped: users read these in order to reference them, but only cluster administrators change them.
  - apiGroups: [twinrun.dev]
    resources: [splitsitepairs, drpolicies]
    verbs: [get, list, watch]
  # In a namespace, the list has only the VMs that the namespace may recover.
  - apiGroups: [subresources.twinrun.dev]
    resources: [vaultvms]
    verbs: [list]
---
# Source: twinrun/templates/aggregated-roles.yaml
# Additional permissions for `kubectl twinrun import` and `export`. A WebSocket to a pod needs `get` and, since Kubernetes 1.35,
# also `create`.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: twinrun-transfer
  labels:
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
  - apiGroups: [""]
    resources: [pods]
    verbs: [get, list, create, delete]
  - apiGroups: [""]
    resources: [pods/exec]
    verbs: [get, create]
  - apiGroups: [""]
    resources: [persistentvolumeclaims]
    verbs: [get, list, create, patch]
  - apiGroups: [cdi.kubevirt.io]
    resources: [datavolumes]
    verbs: [get, create]
  - apiGroups: [kubevirt.io]
    resources: [virtualmachines, virtualmachineinstances]
    verbs: [get]
  - apiGroups: [subresources.kubevirt.io]
    resources: [virtualmachineinstances/pause, virtualmachineinstances/unpause]
    verbs: [update]
---
# Source: twinrun/templates/operator/probing.yaml
# Additional operator permissions for probing.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: twinrun-operator-probing
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
rules:
  # The probers' certificate. With resourceNames, `create` allows only server-side apply.
  - apiGroups: [""]
    resources: [secrets]
    resourceNames: [twinrun-prober-tls]
    verbs: [get, create, patch, delete]
  # The Services that VMs depend on.
  - apiGroups: [""]
    resources: [services]
    verbs: [get]
  # Usage charts. OpenShift requires `delete` to set the owner reference of an object that was restored from a backup.
  - apiGroups: [twinrun.dev]
    resources: [usagehistories]
    verbs: [get, create, patch, delete]
  - apiGroups: [twinrun.dev]
    resources: [usagehistories/status]
    verbs: [patch]
---
# Source: twinrun/templates/operator/rbac.yaml
# Cluster-wide permissions.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: twinrun-operator
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
rules:
  - apiGroups: [twinrun.dev]
    resources: [protectedvms]
    verbs: [get, list, watch, update, patch]
  - apiGroups: [twinrun.dev]
    resources: [splitsitepairs, drpolicies]
    verbs: [get, list, watch]
  - apiGroups: [twinrun.dev]
    resources: [protectedvms/status, splitsitepairs/status, drpolicies/status]
    verbs: [update, patch]
  # Owner references that block the owner's deletion.
  - apiGroups: [twinrun.dev]
    resources: [protectedvms/finalizers]
    verbs: [update]
  - apiGroups: [kubevirt.io]
    resources: [virtualmachineinstances]
    verbs: [get, list, watch, create, update, patch, delete]
  # The settings that KubeVirt applies to all VMs, such as node selectors and the default eviction strategy.
  - apiGroups: [kubevirt.io]
    resources: [kubevirts]
    verbs: [list, watch]
  # To evaluate pod affinity, whose terms may select namespaces by label, and to report why a VM's pod does not start.
  - apiGroups: [""]
    resources: [pods, namespaces]
    verbs: [list, watch]
  # CD pods, probers and placeholders. policies/cd-pods.yaml, policies/prober-pods.yaml and agent/reservation.yaml restrict them.
  - apiGroups: [""]
    resources: [pods]
    verbs: [create, delete]
  # A kubelet reports errors of a pod's network and volumes only as events.
  - apiGroups: [""]
    resources: [events]
    verbs: [list, watch]
  # To check that a VM's network supports failover.
  - apiGroups: [k8s.cni.cncf.io]
    resources: [network-attachment-definitions]
    verbs: [list, watch]
  # To resolve instance types and preferences. It changes nothing.
  - apiGroups: [subresources.kubevirt.io]
    resources: [expand-vm-spec]
    verbs: [update]
  # Adopted VirtualMachines are modified. One is created for a VM that is recovered, or kept when its protection ends.
  - apiGroups: [kubevirt.io]
    resources: [virtualmachines]
    verbs: [get, list, watch, create, update, patch]
  - apiGroups: [subresources.kubevirt.io]
    resources:
      - virtualmachineinstances/unfreeze
      - virtualmachineinstances/pause
      - virtualmachineinstances/unpause
      - virtualmachineinstances/reset
      - virtualmachines/restart
    verbs: [update]
  # Proxied to users who may get protectedvms/screen and protectedvms/serial.
  - apiGroups: [subresources.kubevirt.io]
    resources: [virtualmachineinstances/vnc, virtualmachineinstances/console]
    verbs: [get]
  # To authenticate API servers.
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [extension-apiserver-authentication]
    verbs: [get]
  # To publish the caBundle.
  - apiGroups: [apiregistration.k8s.io]
    resources: [apiservices]
    resourceNames: [v1alpha1.subresources.twinrun.dev]
    verbs: [get, patch]
  # To authorize console access and volume clones.
  - apiGroups: [authorization.k8s.io]
    resources: [subjectaccessreviews]
    verbs: [create]
  # Clones that have passed that review.
  - apiGroups: [cdi.kubevirt.io]
    resources: [datavolumes/source]
    verbs: [create]
  - apiGroups: [cdi.kubevirt.io]
    resources: [datasources]
    verbs: [get]
  - apiGroups: [cdi.kubevirt.io]
    resources: [datavolumes]
    verbs: [get, list, watch, create, update, patch, delete]
  - apiGroups: [""]
    resources: [persistentvolumeclaims]
    verbs: [get, list, watch, create, update, patch, delete]
  # To read the node affinity of volumes.
  - apiGroups: [""]
    resources: [nodes, persistentvolumes]
    verbs: [get, list, watch]
  # For the init container's check of an upgrade.
  - apiGroups: [""]
    resources: [resourcequotas]
    verbs: [list]
  # To know whether a claim can be expanded.
  - apiGroups: [storage.k8s.io]
    resources: [storageclasses]
    verbs: [list, watch]
  - apiGroups: [events.k8s.io]
    resources: [events]
    verbs: [create, patch]
  # Certificates of agents.
  - apiGroups: [certificates.k8s.io]
    resources: [certificatesigningrequests]
    verbs: [get, list, watch]
  - apiGroups: [certificates.k8s.io]
    resources: [certificatesigningrequests/approval, certificatesigningrequests/status]
    verbs: [update, patch]
  - apiGroups: [certificates.k8s.io]
    resources: [signers]
    resourceNames: [twinrun.dev/node]
    verbs: [approve, sign]
---
# Source: twinrun/templates/operator/services.yaml
# Permissions to route a VM's Services to its primary. policies/service-routing.yaml restricts them.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: twinrun-operator-services
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
rules:
  # The labels and the readiness gate of replicas' pods.
  - apiGroups: [""]
    resources: [pods, pods/status]
    verbs: [patch]
  # Only to change the owner, which needs `delete` under OwnerReferencesPermissionEnforcement, as on OpenShift.
  - apiGroups: [""]
    resources: [services]
    verbs: [list, watch, patch, delete]
---
# Source: twinrun/templates/vault/takeover-role.yaml
# A site failover stops a VM at another site, so this role is not aggregated to edit or admin. See policies/recovery-starts.yaml.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: twinrun-takeover
  labels:
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
rules:
  - apiGroups: [twinrun.dev]
    resources: [protectedvms]
    verbs: [takeover]
---
# Source: twinrun/templates/agent/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: twinrun-agent
  labels:
    app.kubernetes.io/component: agent
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: twinrun-agent
subjects:
  - { kind: ServiceAccount, name: twinrun-agent, namespace: "twinrun" }
---
# Source: twinrun/templates/operator/probing.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: twinrun-operator-probing
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: twinrun-operator-probing
subjects:
  - { kind: ServiceAccount, name: twinrun-operator, namespace: "twinrun" }
---
# Source: twinrun/templates/operator/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: twinrun-operator
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: twinrun-operator
subjects:
  - { kind: ServiceAccount, name: twinrun-operator, namespace: "twinrun" }
---
# Source: twinrun/templates/operator/services.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: twinrun-operator-services
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: twinrun-operator-services
subjects:
  - { kind: ServiceAccount, name: twinrun-operator, namespace: "twinrun" }
---
# Source: twinrun/templates/agent/rbac.yaml
# Minimal permissions, because a compromised node exposes this token. A policy limits each agent to its own node's reports.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: twinrun-agent
  namespace: "twinrun"
  labels:
    app.kubernetes.io/component: agent
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
rules:
  - apiGroups: [twinrun.dev]
    resources: [guestpairs]
    verbs: [get, list, watch]
  - apiGroups: [twinrun.dev]
    resources: [guestpairs/status]
    verbs: [patch]
  # Quorum endpoint discovery.
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    verbs: [get, list, watch]
  # The CA certificate.
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [twinrun-ca]
    verbs: [get]
---
# Source: twinrun/templates/operator/lease-reader.yaml
# The CLI and the console read this Lease as the user, to find out whether a status is current. It holds a pod name, timestamps,
# and the nodes and readiness of the quorum's members.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: twinrun-lease-reader
  namespace: "twinrun"
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
rules:
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    resourceNames: [twinrun-operator]
    verbs: [get]
---
# Source: twinrun/templates/operator/rbac.yaml
# Permissions in the release namespace.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: twinrun-operator
  namespace: "twinrun"
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
rules:
  - apiGroups: [twinrun.dev]
    resources: [guestpairs]
    verbs: [get, list, watch, create, update, patch, delete]
  # To remove the reports of nodes that no longer have a replica.
  - apiGroups: [twinrun.dev]
    resources: [guestpairs/status]
    verbs: [update, patch]
  - apiGroups: [""]
    resources: [pods]
    verbs: [get, list, watch]
  # The template of the placeholders that reserve memory for the engines.
  - apiGroups: [""]
    resources: [podtemplates]
    resourceNames: [twinrun-reservation]
    verbs: [get]
  # Rolling replacement of etcd members and agents, and moving a spare operator. Pod names are not known in advance.
  - apiGroups: [apps]
    resources: [statefulsets, daemonsets, controllerrevisions]
    verbs: [list]
  - apiGroups: [""]
    resources: [pods/eviction]
    verbs: [create]
  # Addresses of etcd's members, for their certificates.
  - apiGroups: [""]
    resources: [services]
    verbs: [get, list]
  # Quorum endpoint discovery, to delete the records of deleted VMs.
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    verbs: [list]
  # The CAs and issued certificates.
  - apiGroups: [""]
    resources: [secrets, configmaps]
    verbs: [get, list, watch, create, update, patch, delete]
  # Leader election, and who has a VM's console open. The upgrade guard lists them.
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [get, list, create, update, delete]
---
# Source: twinrun/templates/agent/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: twinrun-agent
  namespace: "twinrun"
  labels:
    app.kubernetes.io/component: agent
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: twinrun-agent
subjects:
  - { kind: ServiceAccount, name: twinrun-agent, namespace: "twinrun" }
---
# Source: twinrun/templates/operator/lease-reader.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: twinrun-lease-reader
  namespace: "twinrun"
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: twinrun-lease-reader
subjects:
  - { apiGroup: rbac.authorization.k8s.io, kind: Group, name: "system:authenticated" }
---
# Source: twinrun/templates/operator/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: twinrun-operator
  namespace: "twinrun"
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: twinrun-operator
subjects:
  - { kind: ServiceAccount, name: twinrun-operator, namespace: "twinrun" }
---
# Source: twinrun/templates/operator/streams.yaml
# VNC and serial consoles, served by every operator pod.
apiVersion: v1
kind: Service
metadata:
  name: twinrun-operator
  namespace: "twinrun"
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
spec:
  selector:
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/component: operator
  ports:
    - { name: streams, port: 443, targetPort: streams }
---
# Source: twinrun/templates/quorum/deployment.yaml
apiVersion: v1
kind: Service
metadata:
  name: twinrun-quorum
  namespace: "twinrun"
  labels:
    app.kubernetes.io/component: quorum
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
spec:
  # Agents read the EndpointSlices and contact the pods directly.
  clusterIP: None
  selector:
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/component: quorum
  ports:
    - { name: quorum, port: 7000, targetPort: quorum }
---
# Source: twinrun/templates/quorum/etcd.yaml
apiVersion: v1
kind: Service
metadata:
  name: twinrun-etcd-0
  namespace: "twinrun"
  labels:
    app.kubernetes.io/component: etcd
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
  # The members store each other's addresses on their volumes, which outlast a pruning. A new Service would have another one.
  annotations:
    argocd.argoproj.io/compare-options: IgnoreExtraneous
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    kustomize.toolkit.fluxcd.io/prune: disabled
spec:
  # A member must be reachable before it can become ready.
  publishNotReadyAddresses: true
  # The members' URLs depend on it. If the cluster rejects this family, set quorum.etcd.ipFamily.
  ipFamilies: [IPv4]
  selector:
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/component: etcd
    twinrun.dev/etcd-member: "0"
  ports:
    - { name: clients, port: 2379, targetPort: clients }
    - { name: peers, port: 2380, targetPort: peers }
---
# Source: twinrun/templates/quorum/etcd.yaml
apiVersion: v1
kind: Service
metadata:
  name: twinrun-etcd-1
  namespace: "twinrun"
  labels:
    app.kubernetes.io/component: etcd
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
  # The members store each other's addresses on their volumes, which outlast a pruning. A new Service would have another one.
  annotations:
    argocd.argoproj.io/compare-options: IgnoreExtraneous
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    kustomize.toolkit.fluxcd.io/prune: disabled
spec:
  # A member must be reachable before it can become ready.
  publishNotReadyAddresses: true
  # The members' URLs depend on it. If the cluster rejects this family, set quorum.etcd.ipFamily.
  ipFamilies: [IPv4]
  selector:
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/component: etcd
    twinrun.dev/etcd-member: "1"
  ports:
    - { name: clients, port: 2379, targetPort: clients }
    - { name: peers, port: 2380, targetPort: peers }
---
# Source: twinrun/templates/quorum/etcd.yaml
apiVersion: v1
kind: Service
metadata:
  name: twinrun-etcd-2
  namespace: "twinrun"
  labels:
    app.kubernetes.io/component: etcd
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
  # The members store each other's addresses on their volumes, which outlast a pruning. A new Service would have another one.
  annotations:
    argocd.argoproj.io/compare-options: IgnoreExtraneous
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    kustomize.toolkit.fluxcd.io/prune: disabled
spec:
  # A member must be reachable before it can become ready.
  publishNotReadyAddresses: true
  # The members' URLs depend on it. If the cluster rejects this family, set quorum.etcd.ipFamily.
  ipFamilies: [IPv4]
  selector:
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/component: etcd
    twinrun.dev/etcd-member: "2"
  ports:
    - { name: clients, port: 2379, targetPort: clients }
    - { name: peers, port: 2380, targetPort: peers }
---
# Source: twinrun/templates/agent/daemonset.yaml
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: twinrun-agent
  namespace: "twinrun"
  labels:
    app.kubernetes.io/component: agent
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: twinrun
      app.kubernetes.io/component: agent
  # The operator deletes outdated agents, one node at a time and only while all VMs are protected.
  updateStrategy:
    # All new agents start at once. Each is unready until its predecessor exits, so Kubernetes leaves the old one running.
    type: RollingUpdate
    rollingUpdate: { maxSurge: 100%, maxUnavailable: 0 }
  template:
    metadata:
      labels:
        app.kubernetes.io/component: agent
        app.kubernetes.io/instance: twinrun
        app.kubernetes.io/managed-by: kustomize
        app.kubernetes.io/name: twinrun
        app.kubernetes.io/part-of: twinrun
        app.kubernetes.io/version: 0.6.0
        helm.sh/chart: twinrun-0.6.0
    spec:
      serviceAccountName: twinrun-agent
      priorityClassName: "system-node-critical"
      # The agent uses the node's replication links, and finds QEMU among the node's processes.
      hostNetwork: true
      hostPID: true
      dnsPolicy: ClusterFirstWithHostNet
      terminationGracePeriodSeconds: 40
      
      initContainers:
        # Probes the node's capabilities. Doctor and placement read the result from the termination message.
        - name: node-probe
          image: "docker.io/twinrun/twinrun:0.6.0"
          imagePullPolicy: IfNotPresent
          # The agent has to start even if the probe throws.
          args: [--eval, "import('./src/main/node-probe.ts').catch(console.error)"]
          # The agent's ports are declared here, where Prometheus discovers them but the scheduler does not reserve them. Reserved
          # host ports would block a second agent pod during an upgrade.
          ports:
            - { name: heartbeat, containerPort: 7001 }
            - { name: metrics, containerPort: 7002 }
          resources:
            limits: {}
            requests:
              cpu: 100m
              memory: 256Mi
          # Not privileged, so that it gets the node's default seccomp profile, as a launcher does. It attaches to its own child as
          # an engine attaches to QEMU, for which hardened nodes require SYS_PTRACE.
          securityContext:
            runAsUser: 0
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL], add: [SYS_PTRACE] }
      containers:
        - name: agent
          image: "docker.io/twinrun/twinrun:0.6.0"
          imagePullPolicy: IfNotPresent
          args:
            - src/main/agent.ts
            - --assignments=kubernetes
            - --node=$(NODE_NAME)
            - --namespace=$(POD_NAMESPACE)
            - --run-directory=/run/twinrun
            - --state-directory=/var/lib/twinrun
            - --quorum-service=twinrun-quorum
            - --heartbeat-port=7001
            - --metrics=[::]:7002
            - --stop-timeout-ms=20000
            - --log-level=info
            - --successor
            - --started-link=/tmp/started
          env:
            - name: NODE_NAME
              valueFrom: { fieldRef: { fieldPath: spec.nodeName } }
            - name: POD_NAMESPACE
              valueFrom: { fieldRef: { fieldPath: metadata.namespace } }
          # The pod is ready once this passes. A successor may wait for days.
          startupProbe:
            exec: { command: [test, -e, /tmp/started] }
            periodSeconds: 2
            timeoutSeconds: 10
            failureThreshold: 100000000
          livenessProbe:
            tcpSocket: { port: 7002 }
            periodSeconds: 20
            # Restarting an agent forces its VMs to resync.
            failureThreshold: 9
          resources:
            limits: {}
            requests:
              cpu: 100m
              memory: 256Mi
          # Required to access the memory, sockets and files of another user's QEMU. No other container is privileged.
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
            - { name: upgrade-checked, mountPath: /etc/twinrun/upgrade-checked, readOnly: true }
      volumes:
        # State of running VMs, for the next agent. Like the VMs, it does not survive a node reboot.
        - name: run
          hostPath: { path: "/run/twinrun", type: DirectoryOrCreate }
        - name: state
          hostPath: { path: "/var/lib/twinrun", type: DirectoryOrCreate }
        # Only the directory names are read: they identify the pod that a QEMU belongs to.
        - name: pod-logs
          hostPath: { path: "/var/log/pods" }
        # A VM's CPU limit is in its pod's cgroups, which this container's own mount may hide. The live protection guard joins
        # those cgroups in order to outlive this container.
        - name: cgroups
          hostPath: { path: /sys/fs/cgroup, type: Directory }
        # Client certificates for vaults. The operator creates this Secret for the first DRPolicy or vault.
        - name: recovery
          secret: { secretName: twinrun-recovery-credentials, optional: true, defaultMode: 256 }
        - name: tmp
          emptyDir: { medium: Memory, sizeLimit: 16Mi }
        # The operator's init container creates it when nothing prevents the upgrade. Until then, this pod waits.
        - name: upgrade-checked
          configMap: { name: twinrun-upgrade-checked }
      affinity:
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms:
            - matchExpressions:
              - key: node-role.kubernetes.io/etcd
                operator: DoesNotExist
              - key: node-role.kubernetes.io/arbiter
                operator: DoesNotExist
            - matchExpressions:
              - key: node-role.kubernetes.io/control-plane
                operator: Exists
            - matchExpressions:
              - key: kubevirt.io/schedulable
                operator: Exists
      nodeSelector:
        kubernetes.io/os: linux
      tolerations:
      - operator: Exists
---
# Source: twinrun/templates/operator/deployment.yaml
apiVersion: apps/v1
kind: Deployment
metadata:
  name: twinrun-operator
  namespace: "twinrun"
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
spec:
  replicas: 2
  selector:
    matchLabels:
      app.kubernetes.io/name: twinrun
      app.kubernetes.io/component: operator
  template:
    metadata:
      labels:
        app.kubernetes.io/component: operator
        app.kubernetes.io/instance: twinrun
        app.kubernetes.io/managed-by: kustomize
        app.kubernetes.io/name: twinrun
        app.kubernetes.io/part-of: twinrun
        app.kubernetes.io/version: 0.6.0
        helm.sh/chart: twinrun-0.6.0
    spec:
      serviceAccountName: twinrun-operator
      priorityClassName: "system-cluster-critical"
      
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile: { type: RuntimeDefault }
      # Replaces Helm's upgrade guard. While it refuses, the earlier release continues to run.
      initContainers:
        - name: check-upgrade
          image: "docker.io/twinrun/twinrun:0.6.0"
          imagePullPolicy: IfNotPresent
          args:
            - src/main/preflight.ts
            - rollout
            # The second agents are scheduled by now.
            - --no-surge
            - --namespace=twinrun
          terminationMessagePolicy: FallbackToLogsOnError
          resources:
            limits:
              memory: 512Mi
            requests:
              cpu: 50m
              memory: 160Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
      containers:
        - name: operator
          image: "docker.io/twinrun/twinrun:0.6.0"
          imagePullPolicy: IfNotPresent
          args:
            # The operator's heap is mostly long-lived, so a small young generation is enough.
            - --max-semi-space-size=4
            - src/main/operator.ts
            - --namespace=$(POD_NAMESPACE)
            - --identity=$(POD_NAME)
            - --hook-image=docker.io/twinrun/twinrun-hook:0.6.0
            - --hook-mode=Sidecar
            - --ports=7100-8099
            - --quorum-service=twinrun-quorum
            - --renew-launchers=true
            - --max-replicas-per-node=100
            - --health=[::]:8081
            - --metrics=[::]:9443
            - --streams=[::]:10250
            - --log-level=info
          env:
            - name: POD_NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: POD_NAMESPACE
              valueFrom: { fieldRef: { fieldPath: metadata.namespace } }
            # By default, each of V8's threads keeps the memory that it has freed, and large buffers fragment the heap.
            - { name: MALLOC_ARENA_MAX, value: "1" }
            - { name: MALLOC_MMAP_THRESHOLD_, value: "131072" }
            - name: TWINRUN_CD_IMAGE
              value: "docker.io/twinrun/twinrun:0.6.0"
            - name: TWINRUN_PROBING
              value: >-
                {
                  "agentPort": 7002,
                  "image": "docker.io/twinrun/twinrun:0.6.0",
                  "pullPolicy": "IfNotPresent",
                  "pullSecrets": [],
                  "resources": {
                    "limits": {
                      "cpu": "1",
                      "memory": "256Mi"
                    },
                    "requests": {
                      "cpu": "20m",
                      "memory": "96Mi"
                    }
                  },
                  "securityContext": {
                    "fsGroup": 65532,
                    "runAsGroup": 65532,
                    "runAsNonRoot": true,
                    "runAsUser": 65532,
                    "seccompProfile": {
                      "type": "RuntimeDefault"
                    }
                  }
                }
          ports:
            # Serves only health checks.
            - { name: health, containerPort: 8081 }
            - { name: metrics, containerPort: 9443 }
            - { name: streams, containerPort: 10250 }
          readinessProbe:
            httpGet: { path: /readyz, port: health }
            periodSeconds: 5
            timeoutSeconds: 4
          livenessProbe:
            httpGet: { path: /healthz, port: health }
            periodSeconds: 20
            timeoutSeconds: 5
            failureThreshold: 6
          resources:
            limits:
              memory: 512Mi
            requests:
              cpu: 50m
              memory: 160Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: tmp, mountPath: /tmp }
      volumes:
        # Temporarily holds private keys.
        - name: tmp
          emptyDir: { medium: Memory, sizeLimit: 16Mi }
      affinity:
        nodeAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - preference:
              matchExpressions:
              - key: node-role.kubernetes.io/control-plane
                operator: Exists
            weight: 100
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - podAffinityTerm:
              labelSelector:
                matchLabels:
                  app.kubernetes.io/component: operator
                  app.kubernetes.io/name: twinrun
              topologyKey: kubernetes.io/hostname
            weight: 100
      tolerations:
      - effect: NoSchedule
        key: node-role.kubernetes.io/control-plane
        operator: Exists
      - effect: NoExecute
        key: node.kubernetes.io/not-ready
        operator: Exists
        tolerationSeconds: 15
      - effect: NoExecute
        key: node.kubernetes.io/unreachable
        operator: Exists
        tolerationSeconds: 15
---
# Source: twinrun/templates/quorum/deployment.yaml
apiVersion: apps/v1
kind: Deployment
metadata:
  name: twinrun-quorum
  namespace: "twinrun"
  labels:
    app.kubernetes.io/component: quorum
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
spec:
  replicas: 3
  selector:
    matchLabels:
      app.kubernetes.io/name: twinrun
      app.kubernetes.io/component: quorum
  strategy:
    type: RollingUpdate
    # Anti-affinity can leave no node for a new pod until an old one is gone.
    rollingUpdate: { maxSurge: 0, maxUnavailable: 1 }
  template:
    metadata:
      labels:
        app.kubernetes.io/component: quorum
        app.kubernetes.io/instance: twinrun
        app.kubernetes.io/managed-by: kustomize
        app.kubernetes.io/name: twinrun
        app.kubernetes.io/part-of: twinrun
        app.kubernetes.io/version: 0.6.0
        helm.sh/chart: twinrun-0.6.0
    spec:
      serviceAccountName: twinrun-quorum
      automountServiceAccountToken: false
      priorityClassName: "system-cluster-critical"
      
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: quorum
          image: "docker.io/twinrun/twinrun:0.6.0"
          imagePullPolicy: IfNotPresent
          args:
            - src/main/quorum.ts
            - --listen=[::]:7000
            - "--store=etcd:https://$(TWINRUN_ETCD_0_SERVICE_HOST):2379,https://$(TWINRUN_ETCD_1_SERVICE_HOST):2379,https://$(TWINRUN_ETCD_2_SERVICE_HOST):2379"
            - "--etcd-prefix=/twinrun/"
            - --etcd-ca=/etc/twinrun/etcd/ca.crt
            - --etcd-cert=/etc/twinrun/etcd/tls.crt
            - --etcd-key=/etc/twinrun/etcd/tls.key
            - --ca=/etc/twinrun/tls/ca.crt
            - --cert=/etc/twinrun/tls/tls.crt
            - --key=/etc/twinrun/tls/tls.key
            - --health-directory=/run/twinrun
            - --log-level=info
          ports:
            - { name: quorum, containerPort: 7000 }
          readinessProbe:
            exec: { command: [sh, -c, 'test -n "$(find /run/twinrun/ready -mmin -1)"'] }
            timeoutSeconds: 9
          livenessProbe:
            exec: { command: [sh, -c, 'test -n "$(find /run/twinrun/alive -mmin -1)"'] }
            timeoutSeconds: 9
            periodSeconds: 30
          resources:
            limits:
              memory: 256Mi
            requests:
              cpu: 20m
              memory: 96Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: run, mountPath: /run/twinrun }
            - { name: tls, mountPath: /etc/twinrun/tls, readOnly: true }
            - { name: etcd-tls, mountPath: /etc/twinrun/etcd, readOnly: true }
            - { name: upgrade-checked, mountPath: /etc/twinrun/upgrade-checked, readOnly: true }
      volumes:
        - name: run
          emptyDir: { medium: Memory, sizeLimit: 1Mi }
        # Created by the operator. On a new installation, the pod waits for it.
        - name: tls
          secret: { secretName: twinrun-quorum-tls, defaultMode: 0440 }
        - name: etcd-tls
          secret: { secretName: "twinrun-etcd-client-tls", defaultMode: 0440 }
        # The operator's init container creates it when nothing prevents the upgrade. Until then, this pod waits.
        - name: upgrade-checked
          configMap: { name: twinrun-upgrade-checked }
      affinity:
        nodeAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - preference:
              matchExpressions:
              - key: node-role.kubernetes.io/control-plane
                operator: Exists
            weight: 100
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
          - labelSelector:
              matchLabels:
                app.kubernetes.io/component: quorum
                app.kubernetes.io/name: twinrun
            topologyKey: kubernetes.io/hostname
      tolerations:
      - effect: NoSchedule
        key: node-role.kubernetes.io/control-plane
        operator: Exists
      - effect: NoSchedule
        key: node-role.kubernetes.io/etcd
        operator: Exists
      - effect: NoSchedule
        key: node-role.kubernetes.io/arbiter
        operator: Exists
---
# Source: twinrun/templates/quorum/etcd.yaml
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: twinrun-etcd-0
  namespace: "twinrun"
  labels:
    app.kubernetes.io/component: etcd
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
    twinrun.dev/etcd-member: "0"
spec:
  replicas: 1
  serviceName: twinrun-etcd-0
  # Kubernetes would update all three StatefulSets at once, so the operator evicts the members one at a time.
  updateStrategy: { type: OnDelete }
  selector:
    matchLabels:
      app.kubernetes.io/name: twinrun
      app.kubernetes.io/component: etcd
      twinrun.dev/etcd-member: "0"
  template:
    metadata:
      labels:
        app.kubernetes.io/component: etcd
        app.kubernetes.io/instance: twinrun
        app.kubernetes.io/managed-by: kustomize
        app.kubernetes.io/name: twinrun
        app.kubernetes.io/part-of: twinrun
        app.kubernetes.io/version: 0.6.0
        helm.sh/chart: twinrun-0.6.0
        twinrun.dev/etcd-member: "0"
    spec:
      serviceAccountName: twinrun-etcd
      automountServiceAccountToken: false
      priorityClassName: "system-cluster-critical"
      
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: etcd
          image: "registry.k8s.io/etcd:3.6.18-0"
          imagePullPolicy: IfNotPresent
          command:
            - etcd
            - --name=twinrun-etcd-0
            - --data-dir=/var/lib/etcd/data
            - "--initial-cluster=twinrun-etcd-0=https://$(TWINRUN_ETCD_0_SERVICE_HOST):2380,twinrun-etcd-1=https://$(TWINRUN_ETCD_1_SERVICE_HOST):2380,twinrun-etcd-2=https://$(TWINRUN_ETCD_2_SERVICE_HOST):2380"
            - --initial-cluster-token=twinrun
            # For etcd, 0.0.0.0 includes IPv6.
            - --listen-peer-urls=https://0.0.0.0:2380
            - --initial-advertise-peer-urls=https://$(TWINRUN_ETCD_0_SERVICE_HOST):2380
            - --listen-client-urls=https://0.0.0.0:2379
            - --advertise-client-urls=https://$(TWINRUN_ETCD_0_SERVICE_HOST):2379
            - --cert-file=/etc/twinrun/tls/tls.crt
            - --key-file=/etc/twinrun/tls/tls.key
            - --trusted-ca-file=/etc/twinrun/tls/ca.crt
            - --client-cert-auth
            - --peer-cert-file=/etc/twinrun/tls/tls.crt
            - --peer-key-file=/etc/twinrun/tls/tls.key
            - --peer-trusted-ca-file=/etc/twinrun/tls/ca.crt
            - --peer-client-cert-auth
            - --heartbeat-interval=50
            - --election-timeout=250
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
            limits:
              memory: 512Mi
            requests:
              cpu: 50m
              memory: 96Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /var/lib/etcd }
            - { name: tls, mountPath: /etc/twinrun/tls, readOnly: true }
      volumes:
        - name: tls
          secret: { secretName: twinrun-etcd-tls, defaultMode: 0440 }
      affinity:
        nodeAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - preference:
              matchExpressions:
              - key: node-role.kubernetes.io/control-plane
                operator: Exists
            weight: 100
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
          - labelSelector:
              matchLabels:
                app.kubernetes.io/component: etcd
                app.kubernetes.io/name: twinrun
            topologyKey: kubernetes.io/hostname
      tolerations:
      - effect: NoSchedule
        key: node-role.kubernetes.io/control-plane
        operator: Exists
      - effect: NoSchedule
        key: node-role.kubernetes.io/etcd
        operator: Exists
      - effect: NoSchedule
        key: node-role.kubernetes.io/arbiter
        operator: Exists
  volumeClaimTemplates:
    # The API server adds the type, and Argo CD would report that as drift.
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
        labels:
          app.kubernetes.io/name: twinrun
          app.kubernetes.io/component: etcd
      spec:
        accessModes: [ReadWriteOnce]
        resources: { requests: { storage: 1Gi } }
---
# Source: twinrun/templates/quorum/etcd.yaml
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: twinrun-etcd-1
  namespace: "twinrun"
  labels:
    app.kubernetes.io/component: etcd
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
    twinrun.dev/etcd-member: "1"
spec:
  replicas: 1
  serviceName: twinrun-etcd-1
  # Kubernetes would update all three StatefulSets at once, so the operator evicts the members one at a time.
  updateStrategy: { type: OnDelete }
  selector:
    matchLabels:
      app.kubernetes.io/name: twinrun
      app.kubernetes.io/component: etcd
      twinrun.dev/etcd-member: "1"
  template:
    metadata:
      labels:
        app.kubernetes.io/component: etcd
        app.kubernetes.io/instance: twinrun
        app.kubernetes.io/managed-by: kustomize
        app.kubernetes.io/name: twinrun
        app.kubernetes.io/part-of: twinrun
        app.kubernetes.io/version: 0.6.0
        helm.sh/chart: twinrun-0.6.0
        twinrun.dev/etcd-member: "1"
    spec:
      serviceAccountName: twinrun-etcd
      automountServiceAccountToken: false
      priorityClassName: "system-cluster-critical"
      
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: etcd
          image: "registry.k8s.io/etcd:3.6.18-0"
          imagePullPolicy: IfNotPresent
          command:
            - etcd
            - --name=twinrun-etcd-1
            - --data-dir=/var/lib/etcd/data
            - "--initial-cluster=twinrun-etcd-0=https://$(TWINRUN_ETCD_0_SERVICE_HOST):2380,twinrun-etcd-1=https://$(TWINRUN_ETCD_1_SERVICE_HOST):2380,twinrun-etcd-2=https://$(TWINRUN_ETCD_2_SERVICE_HOST):2380"
            - --initial-cluster-token=twinrun
            # For etcd, 0.0.0.0 includes IPv6.
            - --listen-peer-urls=https://0.0.0.0:2380
            - --initial-advertise-peer-urls=https://$(TWINRUN_ETCD_1_SERVICE_HOST):2380
            - --listen-client-urls=https://0.0.0.0:2379
            - --advertise-client-urls=https://$(TWINRUN_ETCD_1_SERVICE_HOST):2379
            - --cert-file=/etc/twinrun/tls/tls.crt
            - --key-file=/etc/twinrun/tls/tls.key
            - --trusted-ca-file=/etc/twinrun/tls/ca.crt
            - --client-cert-auth
            - --peer-cert-file=/etc/twinrun/tls/tls.crt
            - --peer-key-file=/etc/twinrun/tls/tls.key
            - --peer-trusted-ca-file=/etc/twinrun/tls/ca.crt
            - --peer-client-cert-auth
            - --heartbeat-interval=50
            - --election-timeout=250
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
            limits:
              memory: 512Mi
            requests:
              cpu: 50m
              memory: 96Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /var/lib/etcd }
            - { name: tls, mountPath: /etc/twinrun/tls, readOnly: true }
      volumes:
        - name: tls
          secret: { secretName: twinrun-etcd-tls, defaultMode: 0440 }
      affinity:
        nodeAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - preference:
              matchExpressions:
              - key: node-role.kubernetes.io/control-plane
                operator: Exists
            weight: 100
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
          - labelSelector:
              matchLabels:
                app.kubernetes.io/component: etcd
                app.kubernetes.io/name: twinrun
            topologyKey: kubernetes.io/hostname
      tolerations:
      - effect: NoSchedule
        key: node-role.kubernetes.io/control-plane
        operator: Exists
      - effect: NoSchedule
        key: node-role.kubernetes.io/etcd
        operator: Exists
      - effect: NoSchedule
        key: node-role.kubernetes.io/arbiter
        operator: Exists
  volumeClaimTemplates:
    # The API server adds the type, and Argo CD would report that as drift.
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
        labels:
          app.kubernetes.io/name: twinrun
          app.kubernetes.io/component: etcd
      spec:
        accessModes: [ReadWriteOnce]
        resources: { requests: { storage: 1Gi } }
---
# Source: twinrun/templates/quorum/etcd.yaml
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: twinrun-etcd-2
  namespace: "twinrun"
  labels:
    app.kubernetes.io/component: etcd
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
    twinrun.dev/etcd-member: "2"
spec:
  replicas: 1
  serviceName: twinrun-etcd-2
  # Kubernetes would update all three StatefulSets at once, so the operator evicts the members one at a time.
  updateStrategy: { type: OnDelete }
  selector:
    matchLabels:
      app.kubernetes.io/name: twinrun
      app.kubernetes.io/component: etcd
      twinrun.dev/etcd-member: "2"
  template:
    metadata:
      labels:
        app.kubernetes.io/component: etcd
        app.kubernetes.io/instance: twinrun
        app.kubernetes.io/managed-by: kustomize
        app.kubernetes.io/name: twinrun
        app.kubernetes.io/part-of: twinrun
        app.kubernetes.io/version: 0.6.0
        helm.sh/chart: twinrun-0.6.0
        twinrun.dev/etcd-member: "2"
    spec:
      serviceAccountName: twinrun-etcd
      automountServiceAccountToken: false
      priorityClassName: "system-cluster-critical"
      
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: etcd
          image: "registry.k8s.io/etcd:3.6.18-0"
          imagePullPolicy: IfNotPresent
          command:
            - etcd
            - --name=twinrun-etcd-2
            - --data-dir=/var/lib/etcd/data
            - "--initial-cluster=twinrun-etcd-0=https://$(TWINRUN_ETCD_0_SERVICE_HOST):2380,twinrun-etcd-1=https://$(TWINRUN_ETCD_1_SERVICE_HOST):2380,twinrun-etcd-2=https://$(TWINRUN_ETCD_2_SERVICE_HOST):2380"
            - --initial-cluster-token=twinrun
            # For etcd, 0.0.0.0 includes IPv6.
            - --listen-peer-urls=https://0.0.0.0:2380
            - --initial-advertise-peer-urls=https://$(TWINRUN_ETCD_2_SERVICE_HOST):2380
            - --listen-client-urls=https://0.0.0.0:2379
            - --advertise-client-urls=https://$(TWINRUN_ETCD_2_SERVICE_HOST):2379
            - --cert-file=/etc/twinrun/tls/tls.crt
            - --key-file=/etc/twinrun/tls/tls.key
            - --trusted-ca-file=/etc/twinrun/tls/ca.crt
            - --client-cert-auth
            - --peer-cert-file=/etc/twinrun/tls/tls.crt
            - --peer-key-file=/etc/twinrun/tls/tls.key
            - --peer-trusted-ca-file=/etc/twinrun/tls/ca.crt
            - --peer-client-cert-auth
            - --heartbeat-interval=50
            - --election-timeout=250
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
            limits:
              memory: 512Mi
            requests:
              cpu: 50m
              memory: 96Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /var/lib/etcd }
            - { name: tls, mountPath: /etc/twinrun/tls, readOnly: true }
      volumes:
        - name: tls
          secret: { secretName: twinrun-etcd-tls, defaultMode: 0440 }
      affinity:
        nodeAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - preference:
              matchExpressions:
              - key: node-role.kubernetes.io/control-plane
                operator: Exists
            weight: 100
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
          - labelSelector:
              matchLabels:
                app.kubernetes.io/component: etcd
                app.kubernetes.io/name: twinrun
            topologyKey: kubernetes.io/hostname
      tolerations:
      - effect: NoSchedule
        key: node-role.kubernetes.io/control-plane
        operator: Exists
      - effect: NoSchedule
        key: node-role.kubernetes.io/etcd
        operator: Exists
      - effect: NoSchedule
        key: node-role.kubernetes.io/arbiter
        operator: Exists
  volumeClaimTemplates:
    # The API server adds the type, and Argo CD would report that as drift.
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
        labels:
          app.kubernetes.io/name: twinrun
          app.kubernetes.io/component: etcd
      spec:
        accessModes: [ReadWriteOnce]
        resources: { requests: { storage: 1Gi } }
---
# Source: twinrun/templates/operator/streams.yaml
# The operator adds caBundle and keeps it current.
apiVersion: apiregistration.k8s.io/v1
kind: APIService
metadata:
  name: v1alpha1.subresources.twinrun.dev
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
spec:
  group: subresources.twinrun.dev
  version: v1alpha1
  service: { name: twinrun-operator, namespace: "twinrun", port: 443 }
  groupPriorityMinimum: 1000
  versionPriority: 15
---
# Source: twinrun/templates/aggregated-roles.yaml
# Extends the built-in view, edit and admin roles. GuestPairs are internal, and are not included.
---
# Source: twinrun/templates/agent/reservation.yaml
# The operator creates these placeholders on each node whose engines need more memory than the agent's pod requests.
apiVersion: v1
kind: PodTemplate
metadata:
  name: twinrun-reservation
  namespace: "twinrun"
  labels:
    app.kubernetes.io/component: reservation
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
  annotations:
    twinrun.dev/agent-memory: 256Mi
template:
  metadata:
    labels:
      app.kubernetes.io/component: reservation
      app.kubernetes.io/name: twinrun
      sidecar.istio.io/inject: "false"
    annotations:
      linkerd.io/inject: disabled
      cluster-autoscaler.kubernetes.io/safe-to-evict: "true"
  spec:
    automountServiceAccountToken: false
    enableServiceLinks: false
    terminationGracePeriodSeconds: 1
    priorityClassName: twinrun-reservation
    tolerations:
      - { operator: Exists }
    
    securityContext:
      runAsNonRoot: true
      runAsUser: 65532
      runAsGroup: 65532
      fsGroup: 65532
      seccompProfile: { type: RuntimeDefault }
    containers:
      - name: placeholder
        image: "docker.io/twinrun/twinrun:0.6.0"
        imagePullPolicy: IfNotPresent
        command: [sleep, infinity]
        # For four engines.
        resources:
          requests: { cpu: 100m, memory: 512Mi }
          limits: { memory: 512Mi }
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities: { drop: [ALL] }
---
# Source: twinrun/templates/agent/reservation.yaml
# RBAC cannot restrict a pod's content. With a vault, the operator needs other pods in its own namespace too.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: twinrun-reservation-pods
  labels:
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        resources: [pods]
        operations: [CREATE, DELETE]
  matchConditions:
    - name: by-the-operator
      expression: request.userInfo.username == 'system:serviceaccount:twinrun:twinrun-operator'
    - name: in-its-namespace
      expression: request.namespace == 'twinrun'
    # policies/prober-pods.yaml restricts all other pods.
    - name: a-placeholder
      expression: request.name.startsWith('twinrun-reservation-')
  variables:
    - name: pod
      expression: "request.operation == 'DELETE' ? oldObject : object"
    - name: container
      expression: variables.pod.spec.containers[0]
  validations:
    - expression: variables.pod.metadata.?name.orValue('').startsWith('twinrun-reservation-')
      message: in its own namespace, Twinrun's operator may create and delete only placeholder pods
      reason: Forbidden
    - expression: >-
        request.operation == 'DELETE' || (variables.pod.spec.containers.size() == 1 && !has(variables.pod.spec.initContainers)
        && variables.container.?command.orValue([]) == ['sleep', 'infinity']
        && variables.container.image == 'docker.io/twinrun/twinrun:0.6.0'
        && !has(variables.container.lifecycle) && !has(variables.container.livenessProbe)
        && !has(variables.container.readinessProbe) && !has(variables.container.startupProbe) && !has(variables.container.ports)
        && !variables.pod.spec.?automountServiceAccountToken.orValue(true) && !has(variables.pod.spec.volumes)
        && !variables.pod.spec.?hostNetwork.orValue(false) && !variables.pod.spec.?hostPID.orValue(false)
        && !variables.container.?securityContext.?privileged.orValue(false))
      message: >-
        a placeholder may only sleep, in the image docker.io/twinrun/twinrun:0.6.0, without a token, volumes or host access;
        if a webhook rewrites images, set the chart value image to the rewritten name
      reason: Forbidden
---
# Source: twinrun/templates/policies/agent-reports.yaml
# Restricts each agent to its own node's reports, which limits the use of a stolen token. Pod tokens include the node name since
# Kubernetes 1.32.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: twinrun-agent-reports
  labels:
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [twinrun.dev]
        apiVersions: ["*"]
        resources: [guestpairs/status]
        operations: [UPDATE]
  matchConditions:
    - name: by-an-agent
      expression: request.userInfo.username == 'system:serviceaccount:twinrun:twinrun-agent'
  variables:
    - name: nodes
      expression: request.userInfo.?extra[?'authentication.kubernetes.io/node-name'].orValue([])
    - name: node
      expression: "variables.nodes.size() == 1 ? variables.nodes[0] : ''"
    - name: before
      expression: oldObject.?status.?sides.orValue([])
    - name: after
      expression: object.?status.?sides.orValue([])
  validations:
    - expression: variables.node != ''
      message: the agent's token does not name its node; Twinrun needs Kubernetes 1.32 or newer, and agents that run as pods
      reason: Forbidden
    - expression: >-
        variables.before.filter(side, side.node != variables.node) == variables.after.filter(side, side.node != variables.node)
        && oldObject.?status.?retired.orValue([]).filter(report, report.node != variables.node)
        == object.?status.?retired.orValue([]).filter(report, report.node != variables.node)
      messageExpression: "'the agent of node ' + variables.node + ' may write the report of that node only'"
      reason: Forbidden
    - expression: >-
        variables.after.all(side, side.node != variables.node) || object.spec.sides.exists(side, side.node == variables.node)
      messageExpression: "'node ' + variables.node + ' has no replica of this VM'"
      reason: Forbidden
---
# Source: twinrun/templates/policies/cd-pods.yaml
# RBAC cannot restrict a pod's content. A CD pod may only keep a read-only claim open (src/operator/core/cd/cd-pod.ts).
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: twinrun-cd-pods
  labels:
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        resources: [pods]
        operations: [CREATE]
  matchConditions:
    - name: by-the-operator
      expression: request.userInfo.username == 'system:serviceaccount:twinrun:twinrun-operator'
    - name: a-cd-pod
      expression: request.name.startsWith('twinrun-cd-')
  variables:
    - name: container
      expression: object.spec.containers[0]
  validations:
    - expression: >-
        object.spec.containers.size() == 1 && !has(object.spec.initContainers)
        && variables.container.image == 'docker.io/twinrun/twinrun:0.6.0'
        && variables.container.?command.orValue([]) in
        [['sh', '-c', 'exec sleep infinity </volume/disk.img'], ['sh', '-c', 'exec sleep infinity </dev/volume']]
        && variables.container.?env.orValue([]).all(each, !each.name.matches('^(ENV|BASH_.*|PATH|LD_.*)$'))
        && !has(variables.container.envFrom) && !has(variables.container.lifecycle) && !has(variables.container.livenessProbe)
        && !has(variables.container.readinessProbe) && !has(variables.container.startupProbe) && !has(variables.container.ports)
        && !has(variables.container.workingDir) && variables.container.terminationMessagePath == '/dev/termination-log'
      message: >-
        a CD pod may only sleep, in the image docker.io/twinrun/twinrun:0.6.0;
        if a webhook rewrites images, set the chart value image to the rewritten name
      reason: Forbidden
    - expression: >-
        !object.spec.?automountServiceAccountToken.orValue(true)
        && object.spec.?volumes.orValue([]).all(each, each.?persistentVolumeClaim.?readOnly.orValue(false))
        && variables.container.?volumeMounts.orValue([]).all(each, each.mountPath == '/volume')
      message: a CD pod must have no token, and no volumes except a read-only claim
      reason: Forbidden
    - expression: >-
        !object.spec.?hostNetwork.orValue(false) && !object.spec.?hostPID.orValue(false) && !object.spec.?hostIPC.orValue(false)
        && object.spec.?securityContext.?runAsNonRoot.orValue(false)
        && variables.container.?securityContext.?runAsNonRoot.orValue(true)
        && !variables.container.?securityContext.?privileged.orValue(false)
        && !variables.container.?securityContext.?allowPrivilegeEscalation.orValue(true)
        && variables.container.?securityContext.?capabilities.?add.orValue([]).size() == 0
      message: a CD pod must have no privileges and no host access
      reason: Forbidden
---
# Source: twinrun/templates/policies/crd-deletion.yaml
# Blocks deletion of Twinrun's CRDs and namespace while a VM is protected, because that would tear down its replicas. Evaluated
# for each GuestPair. failurePolicy is Ignore, because the lookup fails once the CRD is gone.
# A GitOps tool that pruned this policy would succeed with the denied deletion at its next attempt.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: twinrun-crd-deletion
  labels:
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
  annotations:
    argocd.argoproj.io/compare-options: IgnoreExtraneous
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    kustomize.toolkit.fluxcd.io/prune: disabled
spec:
  failurePolicy: Ignore
  paramKind: { apiVersion: twinrun.dev/v1alpha1, kind: GuestPair }
  matchConstraints:
    resourceRules:
      - apiGroups: [apiextensions.k8s.io]
        apiVersions: ["*"]
        resources: [customresourcedefinitions]
        operations: [DELETE]
      - apiGroups: [""]
        apiVersions: ["*"]
        resources: [namespaces]
        operations: [DELETE]
  matchConditions:
    # request.name is empty for a collection delete.
    - name: of-twinrun
      expression: >-
        oldObject != null && (request.resource.resource == 'namespaces'
        || oldObject.metadata.name in ['protectedvms.twinrun.dev', 'guestpairs.twinrun.dev'])
  validations:
    - expression: request.resource.resource == 'namespaces' && oldObject.metadata.name != 'twinrun'
      messageExpression: >-
        'VM ' + params.spec.guest + ' is protected: delete every ProtectedVM first (kubectl get protectedvms --all-namespaces)'
      reason: Forbidden
    # A stored GuestPair can have a replica outside its VM's namespace, where vm-deletion.yaml finds no ProtectedVM.
    - expression: >-
        params.metadata.?annotations[?'twinrun.dev/protected-vm'].optMap(vm, vm.split('/')[0]).orValue(oldObject.metadata.name)
        == oldObject.metadata.name
        || params.spec.sides.all(side, side.vmi.namespace != oldObject.metadata.name)
      messageExpression: >-
        'this namespace has a replica of VM ' + params.spec.guest + ', and perhaps its newest disks: move that replica first'
      reason: Forbidden
---
# Source: twinrun/templates/policies/guest-devices.yaml
# Denies changes to a protected VM that would reach only one replica. While the VM runs, only listed fields may change, so that a
# field of a later KubeVirt is denied too. Every hotplug changes the VMI's spec. Edits to a VirtualMachine are denied as well, so that
# the user sees the error. Writes to a VirtualMachine by KubeVirt's controller do not themselves trigger a hotplug.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: twinrun-guest-devices
  labels:
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [kubevirt.io]
        apiVersions: ["*"]
        resources: [virtualmachineinstances, virtualmachines]
        operations: [UPDATE]
  matchConditions:
    # During live protection, the template is not yet annotated. A VirtualMachine with held-at is stopped and may be changed.
    - name: is-of-a-guest
      expression: >-
        request.resource.resource == 'virtualmachineinstances' ?
        'twinrun.dev/guest' in oldObject.metadata.?annotations.orValue({}) :
        'twinrun.dev/guest' in oldObject.spec.?template.?metadata.?annotations.orValue({})
        || ('twinrun.dev/original' in oldObject.metadata.?annotations.orValue({})
        && !('twinrun.dev/held-at' in oldObject.metadata.?annotations.orValue({})))
    - name: not-by-twinrun
      expression: request.userInfo.username != 'system:serviceaccount:twinrun:twinrun-operator'
    - name: not-kubevirt-writing-a-machine
      expression: "!((request.userInfo.username == 'system:serviceaccount:kubevirt:kubevirt-controller' || (request.userInfo.username.matches('^system:serviceaccount:[^:]+:kubevirt-controller$') && authorizer.group('').resource('pods').check('create').allowed())) && request.resource.resource == 'virtualmachines')"
  variables:
    - name: isInstance
      expression: request.resource.resource == 'virtualmachineinstances'
    - name: before
      expression: >-
        variables.isInstance ? oldObject.spec : oldObject.spec.?template.?spec.orValue({})
    - name: after
      expression: >-
        variables.isInstance ? object.spec : object.spec.?template.?spec.orValue({})
    # A manifest from before a resize lacks the parts that spec.hardware has changed, and the operator writes them again. That is
    # admitted only while the VM runs, because KubeVirt could start a stopped one with the old hardware.
    - name: resized
      expression: >-
        variables.isInstance || !('twinrun.dev/primary-node' in oldObject.metadata.?annotations.orValue({})) ? '' :
        string(oldObject.metadata.?annotations[?'twinrun.dev/resized'].orValue('')).find('"parts":[^]]*')
    - name: omittedDisks
      expression: >-
        variables.before.?volumes.orValue([]).map(each, string(each.name)).filter(name,
        variables.resized.contains('"disk ' + name + '"') && !variables.after.?volumes.orValue([]).exists(each, each.name == name))
    # The operator leaves the volume of an earlier memory dump out, so a manifest may set it back.
    - name: volumesBefore
      expression: >-
        variables.before.?volumes.orValue([]).filter(each, variables.isInstance || !has(each.memoryDump))
        .filter(each, !(each.name in variables.omittedDisks))
        .map(each, each.name + ' ' + each.?persistentVolumeClaim.?claimName.orValue('')
        + each.?dataVolume.?name.orValue('')) + variables.before.?utilityVolumes.orValue([]).map(each, each.name)
    - name: volumesAfter
      expression: >-
        variables.after.?volumes.orValue([]).filter(each, variables.isInstance || !has(each.memoryDump))
        .map(each, each.name + ' ' + each.?persistentVolumeClaim.?claimName.orValue('')
        + each.?dataVolume.?name.orValue('')) + variables.after.?utilityVolumes.orValue([]).map(each, each.name)
    - name: cardsBefore
      expression: >-
        variables.before.?domain.?devices.?interfaces.orValue([])
        .filter(each, !variables.resized.contains('"interface ' + string(each.name) + '"'))
        .map(each, each.name + each.?state.orValue(''))
    - name: sizeBefore
      expression: >-
        [dyn(variables.before.?domain.?cpu.?features.orValue([])), dyn(variables.before.?domain.?features.?hyperv.orValue({}))]
        + (variables.resized.contains('"CPUs"') ? [] : [dyn(variables.before.?domain.?cpu.?sockets.orValue(0)),
        dyn(variables.before.?domain.?cpu.?cores.orValue(0)), dyn(variables.before.?domain.?cpu.?threads.orValue(0))])
        + (variables.resized.contains('"memory"') ? [] : [dyn(variables.before.?domain.?memory.?guest.orValue('')),
        dyn(variables.before.?domain.?resources.?requests.?memory.orValue(''))])
    - name: cardsAfter
      expression: >-
        variables.after.?domain.?devices.?interfaces.orValue([])
        .filter(each, !variables.resized.contains('"interface ' + string(each.name) + '"'))
        .map(each, each.name + each.?state.orValue(''))
    - name: sizeAfter
      expression: >-
        [dyn(variables.after.?domain.?cpu.?features.orValue([])), dyn(variables.after.?domain.?features.?hyperv.orValue({}))]
        + (variables.resized.contains('"CPUs"') ? [] : [dyn(variables.after.?domain.?cpu.?sockets.orValue(0)),
        dyn(variables.after.?domain.?cpu.?cores.orValue(0)), dyn(variables.after.?domain.?cpu.?threads.orValue(0))])
        + (variables.resized.contains('"memory"') ? [] : [dyn(variables.after.?domain.?memory.?guest.orValue('')),
        dyn(variables.after.?domain.?resources.?requests.?memory.orValue(''))])
    # The operator replaces a host CPU model, an alias of a machine type, rebootPolicy and the capacity for hotplug in every
    # replica, so a manifest may set them back. An edit of accessCredentials or resources waits for the next restart. The other
    # free fields concern only the pod, or are part of the size above.
    - name: changedSettings
      expression: >-
        [dyn(variables.before)].map(older,
        [dyn(variables.after)].map(newer,
        newer.filter(key, key in older ? newer[key] != older[key] : !variables.isInstance || newer[key] != {})
        + older.filter(key, !variables.isInstance && !(key in newer)))[0])[0]
        .filter(key, !(key in [
        'affinity', 'nodeSelector', 'tolerations', 'topologySpreadConstraints', 'priorityClassName', 'schedulerName',
        'evictionStrategy', 'startStrategy', 'terminationGracePeriodSeconds', 'readinessProbe', 'livenessProbe',
        'accessCredentials', 'domain', 'networks', 'volumes']))
        .map(key, '' + string(key))
        + [dyn(variables.before.?domain.orValue({}))].map(older,
        [dyn(variables.after.?domain.orValue({}))].map(newer,
        newer.filter(key, key in older ? newer[key] != older[key] : !variables.isInstance || newer[key] != {})
        + older.filter(key, !variables.isInstance && !(key in newer)))[0])[0]
        .filter(key, !(key in [
        'cpu', 'devices', 'machine', 'memory', 'rebootPolicy', 'resources']))
        .map(key, 'domain.' + string(key))
        + [dyn(variables.before.?domain.?cpu.orValue({}))].map(older,
        [dyn(variables.after.?domain.?cpu.orValue({}))].map(newer,
        newer.filter(key, key in older ? newer[key] != older[key] : !variables.isInstance || newer[key] != {})
        + older.filter(key, !variables.isInstance && !(key in newer)))[0])[0]
        .filter(key, !(key in [
        'cores', 'maxSockets', 'model', 'sockets', 'threads']))
        .map(key, 'domain.cpu.' + string(key))
        + [dyn(variables.before.?domain.?devices.orValue({}))].map(older,
        [dyn(variables.after.?domain.?devices.orValue({}))].map(newer,
        newer.filter(key, key in older ? newer[key] != older[key] : !variables.isInstance || newer[key] != {})
        + older.filter(key, !variables.isInstance && !(key in newer)))[0])[0]
        .filter(key, !(key in [
        'disks', 'interfaces']))
        .map(key, 'domain.devices.' + string(key))
        + [dyn(variables.before.?domain.?machine.orValue({}))].map(older,
        [dyn(variables.after.?domain.?machine.orValue({}))].map(newer,
        newer.filter(key, key in older ? newer[key] != older[key] : !variables.isInstance || newer[key] != {})
        + older.filter(key, !variables.isInstance && !(key in newer)))[0])[0]
        .filter(key, !(key in [
        'type']))
        .map(key, 'domain.machine.' + string(key))
        + [dyn(variables.before.?domain.?memory.orValue({}))].map(older,
        [dyn(variables.after.?domain.?memory.orValue({}))].map(newer,
        newer.filter(key, key in older ? newer[key] != older[key] : !variables.isInstance || newer[key] != {})
        + older.filter(key, !variables.isInstance && !(key in newer)))[0])[0]
        .filter(key, !(key in [
        'guest', 'maxGuest']))
        .map(key, 'domain.memory.' + string(key))
        + (variables.isInstance ? [] :
        [dyn(oldObject.spec)].map(older,
        [dyn(object.spec)].map(newer,
        newer.filter(key, key in older ? newer[key] != older[key] : !variables.isInstance || newer[key] != {})
        + older.filter(key, !variables.isInstance && !(key in newer)))[0])[0]
        .filter(key, !(key in [
        'dataVolumeTemplates', 'running', 'runStrategy', 'template', 'updateVolumesStrategy']))
        .map(key, 'spec.' + string(key)))
    # The patch that undoes the adoption lists the original interfaces. If none has masquerade, it comes from spec.allowMasquerade.
    - name: wasBridged
      expression: >-
        [oldObject.metadata.?annotations[?'twinrun.dev/original'].orValue('')].all(original,
        !variables.isInstance && original.contains('"interfaces":[') && !original.contains('"masquerade":'))
    # A manifest may lack what the operator has added: the disks of volumes that no disk names, MAC addresses and its network binding.
    # It may have hotpluggable volumes, which the operator attaches from the start.
    - name: isUnchanged
      expression: >-
        {'domain.cpu.model': variables.after.?domain.?cpu.?model.orValue('host-model') in
        ['host-model', 'host-passthrough', string(variables.before.?domain.?cpu.?model.orValue(''))],
        'domain.machine.type': !variables.after.?domain.?machine.?type.orValue('').matches('[0-9][.][0-9]')
        || variables.after.domain.machine.type == variables.before.?domain.?machine.?type.orValue(''),
        'networks': variables.after.?networks.orValue([]).filter(each, !variables.resized.contains('"interface ' + string(each.name) + '"'))
        == variables.before.?networks.orValue([]).filter(each, !variables.resized.contains('"interface ' + string(each.name) + '"')),
        'domain.devices.disks': variables.after.?domain.?devices.?disks.orValue([])
        == variables.before.?domain.?devices.?disks.orValue([]).filter(old,
        size(dyn(old)) > 1 && !(old.name in variables.omittedDisks)
        || variables.after.?domain.?devices.?disks.orValue([]).exists(each, each.name == old.name)),
        'domain.devices.interfaces': variables.after.?domain.?devices.?interfaces.orValue([])
        .filter(each, !variables.resized.contains('"interface ' + string(each.name) + '"')).all(each,
        variables.before.?domain.?devices.?interfaces.orValue([]).exists(old, old.name == each.name
        && [dyn(old)].map(older,
        [dyn(each)].map(newer,
        newer.filter(key, key in older ? newer[key] != older[key] : !variables.isInstance || newer[key] != {})
        + older.filter(key, !variables.isInstance && !(key in newer)))[0])[0]
        .filter(key, !(key in [
        'name']))
        .map(key, '' + string(key)).all(field,
        field == 'macAddress' ? !has(each.macAddress) : field in ['binding', 'bridge']
        && old.?binding.?name.orValue('') == 'twinrun' && has(each.bridge)
        || field in ['binding', 'bridge', 'masquerade'] && has(old.masquerade) && variables.wasBridged))),
        'volumes': variables.after.?volumes.orValue([]).all(each, has(each.memoryDump) ||
        variables.before.?volumes.orValue([]).exists(old, old.name == each.name
        && [dyn(old)].map(older,
        [dyn(each)].map(newer,
        newer.filter(key, key in older ? newer[key] != older[key] : !variables.isInstance || newer[key] != {})
        + older.filter(key, !variables.isInstance && !(key in newer)))[0])[0]
        .filter(key, !(key in [
        'name']))
        .map(key, '' + string(key)).all(kind,
        kind in ['persistentVolumeClaim', 'dataVolume'] && kind in dyn(old) && kind in dyn(each)
        && [dyn(dyn(old)[kind])].map(older,
        [dyn(dyn(each)[kind])].map(newer,
        newer.filter(key, key in older ? newer[key] != older[key] : !variables.isInstance || newer[key] != {})
        + older.filter(key, !variables.isInstance && !(key in newer)))[0])[0]
        .filter(key, !(key in [
        'hotpluggable']))
        .map(key, '' + string(key))
        == [])))}
    - name: changed
      expression: variables.changedSettings + variables.isUnchanged.filter(field, !variables.isUnchanged[field])
    # The VirtualMachine's own status describes only the first replica.
    - name: isStopped
      expression: >-
        !variables.isInstance && oldObject.?status.?printableStatus.orValue('') == 'Stopped'
        && !('twinrun.dev/primary-node' in oldObject.metadata.?annotations.orValue({}))
  validations:
    # KubeVirt also deletes the claim with the VM's keys when a VMI no longer needs it.
    - expression: >-
        object.spec.?instancetype.orValue({}) == oldObject.spec.?instancetype.orValue({})
        && object.spec.?preference.orValue({}) == oldObject.spec.?preference.orValue({})
        && variables.after.?domain.?devices.?tpm == variables.before.?domain.?devices.?tpm
        && variables.after.?domain.?firmware.?bootloader == variables.before.?domain.?firmware.?bootloader
      message: >-
        the instance type, preference, TPM and bootloader cannot be changed while Twinrun protects the VM, because both replicas must
        match: for CPUs, memory, the instance type, disks, CDs and interfaces, use kubectl twinrun resize or spec.hardware of
        the ProtectedVM; other changes need kubectl twinrun unprotect
      reason: Forbidden
    - expression: variables.volumesAfter == variables.volumesBefore
      message: >-
        volumes cannot be added, removed or moved to another claim while Twinrun protects the VM, because both replicas must match:
        for CPUs, memory, the instance type, disks, CDs and interfaces, use kubectl twinrun resize or spec.hardware of
        the ProtectedVM; other changes need kubectl twinrun unprotect
      reason: Forbidden
    - expression: variables.cardsAfter == variables.cardsBefore
      message: >-
        network interfaces cannot be added or removed while Twinrun protects the VM, because both replicas must match:
        for CPUs, memory, the instance type, disks, CDs and interfaces, use kubectl twinrun resize or spec.hardware of
        the ProtectedVM; other changes need kubectl twinrun unprotect
      reason: Forbidden
    - expression: variables.sizeAfter == variables.sizeBefore
      message: >-
        CPUs and memory cannot be changed while Twinrun protects the VM, because both replicas must match:
        for CPUs, memory, the instance type, disks, CDs and interfaces, use kubectl twinrun resize or spec.hardware of
        the ProtectedVM; other changes need kubectl twinrun unprotect
      reason: Forbidden
    - expression: variables.isStopped || variables.changed == []
      messageExpression: >-
        variables.changed.join(', ') + ' cannot be changed while the protected VM runs, because both replicas must match:
        for CPUs, memory, the instance type, disks, CDs and interfaces, use kubectl twinrun resize or spec.hardware of
        the ProtectedVM; for other changes, stop the VM (kubectl twinrun stop), change it, and start it again'
      reason: Forbidden
---
# Source: twinrun/templates/policies/guest-marks.yaml
# Reserves the labels and annotations that identify a replica. Otherwise, anyone who can create a VMI could impersonate a replica
# of another VM. KubeVirt may only copy them from a VirtualMachine's template to its VMI; clones, restored snapshots, pools and
# replica sets must not have them. The saved original spec is reserved too, because the operator applies it with its own
# permissions.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: twinrun-guest-marks
  labels:
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [kubevirt.io]
        apiVersions: ["*"]
        resources: [virtualmachineinstances, virtualmachines, virtualmachineinstancereplicasets]
        operations: [CREATE, UPDATE]
  matchConditions:
    - name: not-by-twinrun
      expression: request.userInfo.username != 'system:serviceaccount:twinrun:twinrun-operator'
    - name: not-kubevirt-making-an-instance
      expression: >-
        !((request.userInfo.username == 'system:serviceaccount:kubevirt:kubevirt-controller' || (request.userInfo.username.matches('^system:serviceaccount:[^:]+:kubevirt-controller$') && authorizer.group('').resource('pods').check('create').allowed())) && request.operation == 'CREATE'
        && request.resource.resource == 'virtualmachineinstances')
    # Backups contain these labels and annotations. Users who may restore GuestPairs may restore them too.
    - name: not-a-restore
      expression: >-
        !(request.operation == 'CREATE' && request.resource.resource == 'virtualmachines'
        && ['velero.io/restore-name', 'twinrun.dev/restored'].exists(key, object.metadata.?labels[?key].hasValue())
        && authorizer.group('twinrun.dev').resource('guestpairs').namespace('twinrun').check('create').allowed())
  variables:
    # The metadata of the VMI, or of the VMI template.
    - name: after
      expression: >-
        request.resource.resource == 'virtualmachineinstances' ? object.metadata : object.?spec.?template.?metadata.orValue({})
    - name: before
      expression: >-
        oldObject == null ? {} :
        request.resource.resource == 'virtualmachineinstances' ? oldObject.metadata : oldObject.?spec.?template.?metadata.orValue({})
    - name: original
      expression: "'twinrun.dev/original'"
    - name: annotations
      expression: "['twinrun.dev/guest', 'twinrun.dev/started-as', 'twinrun.dev/protected-vm']"
  validations:
    - expression: >-
        variables.annotations.all(key,
        variables.after.?annotations[?key].orValue('') == variables.before.?annotations[?key].orValue(''))
      message: >-
        annotations twinrun.dev/guest, twinrun.dev/started-as and twinrun.dev/protected-vm are reserved for Twinrun:
        create a ProtectedVM instead; clone a protected VirtualMachine without them (spec.template.annotationFilters and labelFilters
        of the VirtualMachineClone: '*', '!twinrun.dev/*')
      reason: Forbidden
    - expression: >-
        variables.after.?labels[?'twinrun.dev/guest'].orValue('') == variables.before.?labels[?'twinrun.dev/guest'].orValue('')
      message: "label twinrun.dev/guest is reserved for Twinrun: create a ProtectedVM instead"
      reason: Forbidden
    - expression: >-
        variables.after.?annotations[?'twinrun.dev/running-machine'].orValue('')
        == variables.before.?annotations[?'twinrun.dev/running-machine'].orValue('')
      message: "annotation twinrun.dev/running-machine is reserved for Twinrun: create a ProtectedVM instead"
      reason: Forbidden
    - expression: >-
        variables.after.?annotations[?'twinrun.dev/tsc-frequency'].orValue('')
        == variables.before.?annotations[?'twinrun.dev/tsc-frequency'].orValue('')
      message: "annotation twinrun.dev/tsc-frequency is reserved for Twinrun: set minimumClusterTSCFrequency in KubeVirt instead"
      reason: Forbidden
    - expression: >-
        variables.after.?annotations[?'twinrun.dev/cpu'].orValue('') == variables.before.?annotations[?'twinrun.dev/cpu'].orValue('')
      message: "annotation twinrun.dev/cpu is reserved for Twinrun: set the model and features in spec.domain.cpu instead"
      reason: Forbidden
    - expression: >-
        object.metadata.?annotations[?'twinrun.dev/deferred-edit'].orValue('')
        == (oldObject == null ? '' : oldObject.metadata.?annotations[?'twinrun.dev/deferred-edit'].orValue(''))
        && variables.after.?annotations[?'twinrun.dev/without-edit'].orValue('')
        == variables.before.?annotations[?'twinrun.dev/without-edit'].orValue('')
      message: "annotations twinrun.dev/deferred-edit and twinrun.dev/without-edit are reserved for Twinrun: edit the spec instead"
      reason: Forbidden
    # Its disks may still be in use by a replica.
    - expression: >-
        !('twinrun.dev/conversion' in object.metadata.?annotations.orValue({})) || object.?spec.?runStrategy.orValue('') == 'Halted'
      message: this VirtualMachine cannot be started until its ProtectedVM, which is being deleted, is gone
      reason: Forbidden
    - expression: >-
        object.metadata.?annotations[?variables.original].orValue('')
        == (oldObject == null ? '' : oldObject.metadata.?annotations[?variables.original].orValue(''))
      message: >-
        annotation twinrun.dev/original is reserved for Twinrun: it stores the spec from before protection; clone the VirtualMachine
        without it (spec.annotationFilters of the VirtualMachineClone: '*', '!twinrun.dev/*')
      reason: Forbidden
---
# Source: twinrun/templates/policies/guest-migrations.yaml
# Denies live migration, which would cause split brain: QEMU would move to another node while the standby takes over. Evaluated
# for each GuestPair.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: twinrun-guest-migrations
  labels:
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
spec:
  failurePolicy: Ignore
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
# Source: twinrun/templates/policies/guest-snapshots.yaml
# Denies the snapshots, backups, clones and restores of KubeVirt and Harvester, which act on only one replica. That may be a partially
# synced standby, and a failover during a file system freeze would leave the guest OS frozen. A restore would replace one replica's
# volumes. Evaluated for each ProtectedVM in the namespace.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: twinrun-guest-snapshots
  labels:
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
spec:
  failurePolicy: Ignore
  paramKind: { apiVersion: twinrun.dev/v1alpha1, kind: ProtectedVM }
  matchConstraints:
    resourceRules:
      - apiGroups: [snapshot.kubevirt.io]
        apiVersions: ["*"]
        resources: [virtualmachinesnapshots, virtualmachinerestores]
        operations: [CREATE]
      - apiGroups: [backup.kubevirt.io]
        apiVersions: ["*"]
        resources: [virtualmachinebackups, virtualmachinebackuptrackers]
        operations: [CREATE]
      - apiGroups: [clone.kubevirt.io]
        apiVersions: ["*"]
        resources: [virtualmachineclones]
        operations: [CREATE]
      - apiGroups: [harvesterhci.io]
        apiVersions: ["*"]
        resources:
          - virtualmachinerestores
          - virtualmachinebackups
          - schedulevmbackups
        operations: [CREATE]
  variables:
    # Only a restore has an existing VM as its target. A schedule contains the spec of its backups.
    - name: subject
      expression: >-
        request.resource.resource == 'virtualmachinerestores' ? dyn(object.spec).?target.orValue({})
        : dyn(object.spec).?vmbackup.orValue(dyn(object.spec)).?source.orValue({})
    - name: machine
      expression: "variables.subject.?kind.orValue('') == 'VirtualMachine' ? variables.subject.?name.orValue('') : ''"
    # A recovered VirtualMachine has the name of its ProtectedVM.
    - name: protected
      expression: >-
        params.spec.?recoverFrom.?use.orValue('') == 'Takeover' ? params.metadata.name
        : params.spec.?virtualMachineRef.?name.orValue('')
  validations:
    - expression: variables.machine == '' || variables.protected != variables.machine
      messageExpression: >-
        'VirtualMachine ' + variables.machine + ' is protected by Twinrun (ProtectedVM ' + params.metadata.name
        + '), and this operation would cover only one replica: use kubectl twinrun snapshot and restore, or copy its disks with kubectl twinrun export'
      reason: Forbidden
---
# Source: twinrun/templates/policies/guest-starts.yaml
# After the live protection switch, the VirtualMachine's own disks are stale. A VMI created before the operator updates the
# template would run a second copy of the VM. Evaluated for each GuestPair.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: twinrun-guest-starts
  labels:
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
spec:
  failurePolicy: Ignore
  paramKind: { apiVersion: twinrun.dev/v1alpha1, kind: GuestPair }
  matchConstraints:
    resourceRules:
      - apiGroups: [kubevirt.io]
        apiVersions: ["*"]
        resources: [virtualmachineinstances]
        operations: [CREATE]
    objectSelector:
      matchExpressions:
        - { key: twinrun.dev/guest, operator: DoesNotExist }
  matchConditions:
    - name: is-of-a-guest-that-migrates
      expression: >-
        params != null && has(params.spec.liveProtection)
        && params.spec.sides.exists(side, side.vmi.namespace == request.namespace
        && side.vmi.name == object.metadata.?name.orValue(''))
  validations:
    # If the VM stayed on the source in this attempt, its disks are current, even while the GuestPair still exists.
    - expression: >-
        params.?status.?sides.orValue([]).exists(side, side.node == params.spec.liveProtection.sourceNode
        && has(side.liveProtection) && side.liveProtection.attempt == params.spec.liveProtection.attempt
        && side.liveProtection.phase == 'Stayed' && side.liveProtection.?reason.orValue('') != 'OwnedElsewhere')
      messageExpression: >-
        'VirtualMachineInstance ' + object.metadata.name + ' cannot be started while Twinrun migrates the VM, which may run on '
        + 'its other node by now: see status.liveProtection of its ProtectedVM'
      reason: Forbidden
---
# Source: twinrun/templates/policies/guest-stops.yaml
# KubeVirt stops a VirtualMachine by deleting its VMI, which an engine takes for the loss of a pod. With this policy the request
# stays in the VirtualMachine until the operator has told both engines, and deletes the VMI itself.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: twinrun-guest-stops
  labels:
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
spec:
  failurePolicy: Ignore
  matchConstraints:
    resourceRules:
      - apiGroups: [kubevirt.io]
        apiVersions: ["*"]
        resources: [virtualmachineinstances]
        operations: [DELETE]
    objectSelector:
      matchExpressions:
        - { key: twinrun.dev/guest, operator: Exists }
  matchConditions:
    - name: by-kubevirt
      expression: request.userInfo.username.matches('^system:serviceaccount:[^:]+:kubevirt-controller$')
  validations:
    - expression: oldObject.?status.?phase.orValue('') != 'Running' || has(oldObject.metadata.deletionTimestamp)
      message: >-
        this VMI is a replica of a protected VM, so Twinrun's operator carries out the request: see status.power of its
        ProtectedVM
      reason: Forbidden
---
# Source: twinrun/templates/policies/guest-template.yaml
# Denies the template changes that cannot wait for a restart. All others do, because the operator creates each replica from the
# template with which the VM was started. Claims cannot change even while it is stopped: renamed volumes would be recreated empty.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: twinrun-guest-template
  labels:
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [twinrun.dev]
        apiVersions: ["*"]
        resources: [protectedvms]
        operations: [UPDATE]
  matchConditions:
    # The quorum record exists before the first boot. A VM that never started may still be corrected.
    - name: has-run
      expression: >-
        has(oldObject.spec.virtualMachineTemplate) && oldObject.?status.?term.hasValue()
        && !oldObject.status.?conditions.orValue([]).exists(each, each.type == 'Ready' && each.reason == 'Creating')
    - name: not-by-twinrun
      expression: request.userInfo.username != 'system:serviceaccount:twinrun:twinrun-operator'
  variables:
    - name: before
      expression: oldObject.spec.virtualMachineTemplate.spec
    - name: after
      expression: object.spec.virtualMachineTemplate.spec
    - name: volumesBefore
      expression: >-
        variables.before.template.spec.?volumes.orValue([]).filter(each, has(each.persistentVolumeClaim) || has(each.dataVolume))
        .map(each, each.name + ' ' + each.?persistentVolumeClaim.?claimName.orValue('') + each.?dataVolume.?name.orValue(''))
    - name: volumesAfter
      expression: >-
        variables.after.template.spec.?volumes.orValue([]).filter(each, has(each.persistentVolumeClaim) || has(each.dataVolume))
        .map(each, each.name + ' ' + each.?persistentVolumeClaim.?claimName.orValue('') + each.?dataVolume.?name.orValue(''))
    # The operator does not store cloud-init data or KubeVirt's annotations, so they would reach the next standby. The others decide
    # which claims are replicated, and whether the VM retains its keys, which no unattended restart may change.
    - name: fixed
      expression: >-
        [variables.before, variables.after].map(vm, {
        'cloud-init volumes':
        dyn(vm.template.spec.?volumes.orValue([]).filter(each, has(each.cloudInitNoCloud) || has(each.cloudInitConfigDrive))),
        'the list of CD-ROMs and read-only disks': dyn(vm.template.spec.domain.?devices.?disks.orValue([])
        .filter(each, has(each.cdrom) || each.?disk.?readonly.orValue(false)).map(each, each.name)),
        'domain.devices.tpm': dyn(vm.template.spec.domain.?devices.?tpm.orValue(null)),
        'domain.firmware.bootloader': dyn(vm.template.spec.domain.?firmware.?bootloader.orValue(null)),
        'preference': dyn(vm.?preference.orValue(null))})
    - name: annotations
      expression: "[variables.before, variables.after].map(vm, vm.template.?metadata.?annotations.orValue({}))"
    - name: changed
      expression: >-
        variables.fixed[0].filter(part, variables.fixed[0][part] != variables.fixed[1][part])
        + (variables.annotations[0].filter(key, variables.annotations[0][?key] != variables.annotations[1][?key])
        + variables.annotations[1].filter(key, !(key in variables.annotations[0])))
        .filter(key, key.contains('kubevirt.io/')).map(key, 'annotation ' + string(key))
    - name: isDown
      expression: >-
        oldObject.status.?conditions.orValue([]).exists(each, each.type == 'Ready' && each.reason == 'NotRunning')
        || oldObject.status.?power.?phase.orValue('') == 'Stopped'
  validations:
    - expression: >-
        variables.volumesAfter == variables.volumesBefore
        && variables.after.?dataVolumeTemplates.orValue([]) == variables.before.?dataVolumeTemplates.orValue([])
      message: >-
        spec.virtualMachineTemplate: volumes cannot change after the first start, because each replica has its own:
        for CPUs, memory, the instance type, disks, CDs and interfaces, use kubectl twinrun resize or spec.hardware of the ProtectedVM
      reason: Forbidden
    - expression: variables.isDown || variables.changed == []
      messageExpression: >-
        'spec.virtualMachineTemplate: ' + variables.changed.join(', ') + ' cannot change while the VM is running:
        for CPUs, memory, the instance type, disks, CDs and interfaces, use kubectl twinrun resize or spec.hardware of
        the ProtectedVM; for other changes, stop the VM (kubectl twinrun stop), change it, and start it again'
      reason: Forbidden
---
# Source: twinrun/templates/policies/machine-deletion.yaml
# Deleting a protected VirtualMachine removes only one replica. This policy warns of that, for the deletions that
# twinrun-vm-deletion does not deny. The operator guards the last copy.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: twinrun-machine-deletion
  labels:
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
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
# Source: twinrun/templates/policies/one-protection.yaml
# Allows one ProtectedVM per VirtualMachine. Evaluated for each ProtectedVM in the namespace. If two are created concurrently, the
# later one becomes Stalled.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: twinrun-one-protection
  labels:
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
spec:
  # A convenience only.
  failurePolicy: Ignore
  paramKind: { apiVersion: twinrun.dev/v1alpha1, kind: ProtectedVM }
  matchConstraints:
    resourceRules:
      - apiGroups: [twinrun.dev]
        apiVersions: ["*"]
        resources: [protectedvms]
        operations: [CREATE]
  matchConditions:
    - name: of-a-virtual-machine
      expression: has(object.spec.virtualMachineRef)
  validations:
    - expression: >-
        params.metadata.name == object.metadata.?name.orValue('')
        || (params.spec.?recoverFrom.?use.orValue('') == 'Takeover' ? params.metadata.name
        : params.spec.?virtualMachineRef.?name.orValue('')) != object.spec.virtualMachineRef.name
      messageExpression: >-
        'spec.virtualMachineRef.name: VirtualMachine ' + object.spec.virtualMachineRef.name + ' is protected by ProtectedVM '
        + params.metadata.name + ' already: edit that ProtectedVM, or delete it first'
      reason: Invalid
---
# Source: twinrun/templates/policies/owner-overrides.yaml
# A quorum override can cause split brain, so its audit record must be accurate. The request must start with the requester's user
# name, and only the operator records the result. The operator rejects a request that contains a second name.
# The operator rebuilds the GuestPair of a restored ProtectedVM from an annotation, which is therefore reserved too.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: twinrun-owner-overrides
  labels:
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [twinrun.dev]
        apiVersions: ["*"]
        resources: [protectedvms]
        operations: [CREATE, UPDATE]
  matchConditions:
    - name: not-by-twinrun
      expression: request.userInfo.username != 'system:serviceaccount:twinrun:twinrun-operator'
  variables:
    - name: before
      expression: "oldObject == null ? {} : oldObject.metadata.?annotations.orValue({})"
    - name: after
      expression: object.metadata.?annotations.orValue({})
    - name: last
      expression: variables.before[?'twinrun.dev/last-override'].orValue('')
    - name: asked
      expression: variables.after[?'twinrun.dev/force-owner'].orValue('')
    - name: replicas
      expression: variables.after[?'twinrun.dev/replicas'].orValue('')
    # Before and after: whether a label makes the operator trust that annotation.
    - name: restored
      expression: >-
        [oldObject, object].map(each, each != null
        && ['velero.io/restore-name', 'twinrun.dev/restored'].exists(key, each.metadata.?labels[?key].hasValue()))
    # JSON-escaped.
    - name: name
      expression: request.userInfo.username.replace('\\', '\\\\').replace('"', '\\"')
  validations:
    - expression: >-
        variables.asked in ['', variables.before[?'twinrun.dev/force-owner'].orValue('')]
        || variables.asked.startsWith('{"who":"' + variables.name + '",')
      messageExpression: >-
        'annotation twinrun.dev/force-owner must begin with your user name, {"who":"' + variables.name
        + '",: use kubectl twinrun failover --force-owner'
      reason: Forbidden
    # A restore from backup may include the annotation, and a full replace may drop it. The event and quorum record remain.
    - expression: >-
        oldObject == null || variables.after[?'twinrun.dev/last-override'].orValue('') in ['', variables.last]
      message: "annotation twinrun.dev/last-override is reserved for Twinrun: do not change it"
      reason: Forbidden
    # Also without the label, because an administrator's backup and restore would add that.
    - expression: >-
        variables.replicas == ''
        || (variables.replicas == variables.before[?'twinrun.dev/replicas'].orValue('')
        && (variables.restored[0] || !variables.restored[1]))
        || authorizer.group('twinrun.dev').resource('guestpairs').namespace('twinrun').check('create').allowed()
      message: >-
        only a user who may create GuestPairs can set annotation twinrun.dev/replicas, or label a ProtectedVM that has it
        as restored: remove the annotation, or have an administrator restore the VM
      reason: Forbidden
---
# Source: twinrun/templates/policies/primary-deletion.yaml
# Denies the deletion of the VMI or pod in which a protected VM runs. It does so even if the standby is in sync: a deletion of both
# replicas arrives faster than any report, so a rule about the last one would admit both. Evaluated for each GuestPair.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: twinrun-primary-deletion
  labels:
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
spec:
  failurePolicy: Ignore
  paramKind: { apiVersion: twinrun.dev/v1alpha1, kind: GuestPair }
  matchConstraints:
    resourceRules:
      - apiGroups: [kubevirt.io]
        apiVersions: ["*"]
        resources: [virtualmachineinstances]
        operations: [DELETE]
      - apiGroups: [""]
        apiVersions: [v1]
        resources: [pods]
        operations: [DELETE]
    objectSelector:
      matchExpressions:
        - { key: twinrun.dev/guest, operator: Exists }
        - { key: twinrun.dev/allow-delete, operator: NotIn, values: ["true"] }
  matchConditions:
    - name: is-of-this-guest
      expression: params != null && oldObject.metadata.labels['twinrun.dev/guest'] == params.spec.guest
    - name: not-by-twinrun
      expression: request.userInfo.username != 'system:serviceaccount:twinrun:twinrun-operator'
    # These collect garbage, delete namespaces, clean up after nodes, and carry out deletions that were already admitted.
    - name: not-by-a-controller
      expression: >-
        !request.userInfo.username.matches('^system:(node:.+|kube-controller-manager|kube-scheduler'
        + '|serviceaccount:kube-system:.+-(controller|collector)|serviceaccount:[^:]+:kubevirt-(controller|handler))$')
  variables:
    - name: replica
      expression: dyn(oldObject)
    - name: vmis
      expression: >-
        request.resource.resource != 'pods' ? [string(variables.replica.metadata.name)]
        : variables.replica.metadata.?ownerReferences.orValue([]).filter(each, each.kind == 'VirtualMachineInstance')
        .map(each, string(each.name))
    # The owner according to the quorum's record, which agents also report while they restart.
    - name: owners
      expression: >-
        [params.?status.?sides.orValue([])].map(reports, reports.filter(report, has(report.primaryNode)
        && reports.all(other, other.?term.orValue(0) <= report.?term.orValue(0))).map(report, report.primaryNode))[0]
    - name: isPrimary
      expression: >-
        params.spec.?intent.orValue('') != 'Release' && params.spec.?power.?state.orValue('Running') != 'Off'
        && params.spec.sides.exists(side, side.node in variables.owners
        && side.vmi.namespace == request.namespace && side.vmi.name in variables.vmis)
    - name: isRunning
      expression: variables.replica.?status.?phase.orValue('') == 'Running' && !has(variables.replica.metadata.deletionTimestamp)
    # This is how administrators and remediation tools remove what was on a lost node.
    - name: isForcedCleanup
      expression: >-
        dyn(request).?options.?gracePeriodSeconds.orValue(-1) == 0
        && !variables.replica.status.?conditions.orValue([]).exists(each, each.type == 'Ready' && each.status == 'True')
    - name: vm
      expression: >-
        [params.metadata.?annotations[?'twinrun.dev/protected-vm'].orValue('/NAME').split('/')].map(parts,
        parts[size(parts) - 1] + ' -n ' + (parts[0] == '' ? request.namespace : parts[0]))[0]
  validations:
    - expression: >-
        !variables.isPrimary || !variables.isRunning || variables.isForcedCleanup
        || dyn(namespaceObject).?status.?phase.orValue('') == 'Terminating'
      messageExpression: >-
        'this is the running replica of a protected VM. To stop the VM, run kubectl twinrun stop ' + variables.vm
        + '; to move it, kubectl twinrun switchover ' + variables.vm
        + '; to delete this replica anyway, label it twinrun.dev/allow-delete=true'
      reason: Forbidden
---
# Source: twinrun/templates/policies/prober-pods.yaml
# RBAC cannot restrict a pod's content. Outside its own namespace, the operator may create and delete only prober pods, with no
# token, no host access and no other command (src/monitoring/core/probing/prober-pod.ts).
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: twinrun-prober-pods
  labels:
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        resources: [pods]
        operations: [CREATE, DELETE]
  matchConditions:
    - name: by-the-operator
      expression: request.userInfo.username == 'system:serviceaccount:twinrun:twinrun-operator'
    # cd-pods.yaml restricts these.
    - name: no-cd-pod
      expression: "!request.name.startsWith('twinrun-cd-')"
    # agent/reservation.yaml restricts these.
    - name: no-placeholder
      expression: request.namespace != 'twinrun' || !request.name.startsWith('twinrun-reservation-')
  variables:
    - name: pod
      expression: "request.operation == 'DELETE' ? oldObject : object"
    - name: isDeleted
      expression: request.operation == 'DELETE'
    - name: container
      expression: variables.pod.spec.containers[0]
  validations:
    - expression: >-
        variables.pod.metadata.?name.orValue('').startsWith('twinrun-prober-')
        && variables.pod.metadata.?labels[?'app.kubernetes.io/component'].orValue('') == 'prober'
      message: Twinrun's operator may create and delete only prober pods
      reason: Forbidden
    - expression: variables.isDeleted || variables.container.image == 'docker.io/twinrun/twinrun:0.6.0'
      message: >-
        a prober must run the image docker.io/twinrun/twinrun:0.6.0;
        if a webhook rewrites images, set the chart value image to the rewritten name
      reason: Forbidden
    - expression: >-
        variables.isDeleted || (variables.pod.spec.containers.size() == 1 && !has(variables.pod.spec.initContainers)
        && variables.container.?command.orValue([]) == ['node', '--max-semi-space-size=1', 'src/main/prober.ts']
        && !has(variables.container.workingDir) && !has(variables.container.lifecycle) && !has(variables.container.envFrom)
        && !has(variables.container.livenessProbe) && !has(variables.container.readinessProbe)
        && !variables.container.?startupProbe.?exec.hasValue()
        && variables.container.?env.orValue([]).all(each, !each.name.matches('^(NODE_OPTIONS|NODE_PATH|PATH|LD_.*|OPENSSL_.*)$'))
        && variables.container.?volumeMounts.orValue([]).all(each,
        each.mountPath in ['/etc/twinrun/tls', '/etc/twinrun/credentials']))
      message: a prober pod may run only the prober; disable webhook injection for pods with app.kubernetes.io/component=prober
      reason: Forbidden
    - expression: >-
        variables.isDeleted || (!variables.pod.spec.?automountServiceAccountToken.orValue(true)
        && variables.pod.spec.?volumes.orValue([]).all(each,
        each.?secret.?secretName.orValue('') == 'twinrun-prober-tls'
        || (has(each.projected) && each.projected.?sources.orValue([]).all(source, has(source.secret)))))
      message: a prober must have no token, and no volumes except its certificate and credentials
      reason: Forbidden
    - expression: >-
        variables.isDeleted || (!variables.pod.spec.?hostNetwork.orValue(false) && !variables.pod.spec.?hostPID.orValue(false)
        && !variables.pod.spec.?hostIPC.orValue(false) && variables.container.?ports.orValue([]).all(each, !has(each.hostPort))
        && variables.pod.spec.?securityContext.?runAsNonRoot.orValue(false)
        && variables.container.?securityContext.?runAsNonRoot.orValue(true)
        && !variables.container.?securityContext.?privileged.orValue(false)
        && !variables.container.?securityContext.?allowPrivilegeEscalation.orValue(true)
        && variables.container.?securityContext.?capabilities.?add.orValue([]).size() == 0)
      message: a prober must have no privileges and no host access
      reason: Forbidden
---
# Source: twinrun/templates/policies/prober-pods.yaml
# Kubernetes would fill a Secret of another type with the token of any service account.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: twinrun-prober-secrets
  labels:
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        resources: [secrets]
        resourceNames: [twinrun-prober-tls]
        operations: [CREATE, UPDATE]
  matchConditions:
    - name: by-the-operator
      expression: request.userInfo.username == 'system:serviceaccount:twinrun:twinrun-operator'
  validations:
    - expression: object.?type.orValue('') == 'kubernetes.io/tls'
      message: Secret twinrun-prober-tls may contain only a certificate
      reason: Forbidden
---
# Source: twinrun/templates/policies/recovery-consent.yaml
# Users who may create namespaces must not give themselves consent to recover the VMs of other sites.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: twinrun-recovery-consent
  labels:
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        resources: [namespaces, namespaces/status, namespaces/finalize]
        operations: [CREATE, UPDATE]
  matchConditions:
    - name: consent-is-set
      expression: >-
        !(object.metadata.?annotations[?'twinrun.dev/may-recover'].orValue('') in
        ['', oldObject == null ? '' : oldObject.metadata.?annotations[?'twinrun.dev/may-recover'].orValue('')])
  validations:
    - expression: authorizer.group('twinrun.dev').resource('protectedvms').check('allow-recovery').allowed()
      message: annotation twinrun.dev/may-recover needs the cluster-wide verb allow-recovery on protectedvms; ask an administrator
      reason: Forbidden
---
# Source: twinrun/templates/policies/recovery-starts.yaml
# The vault records for years who started a site failover, so the name must be authentic.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: twinrun-recovery-starts
  labels:
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [twinrun.dev]
        apiVersions: ["*"]
        resources: [protectedvms]
        operations: [CREATE, UPDATE]
  variables:
    - name: before
      expression: >-
        oldObject == null ? '' : oldObject.metadata.?annotations[?'twinrun.dev/recovery-asked-by'].orValue('')
    - name: after
      expression: object.metadata.?annotations[?'twinrun.dev/recovery-asked-by'].orValue('')
  validations:
    - expression: variables.after in ['', variables.before, request.userInfo.username]
      messageExpression: >-
        'annotation twinrun.dev/recovery-asked-by must be your own name, ' + request.userInfo.username + ', or be left out'
      reason: Forbidden
    - expression: >-
        object.spec.?recoverFrom.?use.orValue('') != 'Takeover'
        || (oldObject != null && has(oldObject.spec.recoverFrom) && oldObject.spec.recoverFrom == object.spec.recoverFrom)
        || authorizer.group('twinrun.dev').resource('protectedvms').namespace(request.namespace).name(request.name)
        .check('takeover').allowed()
      message: >-
        spec.recoverFrom.use Takeover stops the VM at its site and needs the verb takeover on protectedvms; ask an administrator
        for the ClusterRole twinrun-takeover in this namespace
      reason: Forbidden
---
# Source: twinrun/templates/policies/service-routing.yaml
# RBAC cannot limit a patch to some pods or fields, and a patch of a pod's image would run code in that pod.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: twinrun-replica-pods
  labels:
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        resources: [pods, pods/status]
        operations: [UPDATE]
  matchConditions:
    - name: by-the-operator
      expression: request.userInfo.username == 'system:serviceaccount:twinrun:twinrun-operator'
  validations:
    - expression: >-
        ['twinrun.dev/guest', 'kubevirt.io', 'kubevirt.io/created-by'].all(key,
        oldObject.metadata.?labels[?key].hasValue() && object.metadata.?labels[?key] == oldObject.metadata.?labels[?key])
        && object.spec == oldObject.spec
        && [dyn(object.status), dyn(oldObject.status)].all(status, status.all(key,
        key == 'conditions' || dyn(object.status)[?key] == dyn(oldObject.status)[?key]))
      message: Twinrun's operator may change only the metadata and conditions of replicas' pods
      reason: Forbidden
---
# Source: twinrun/templates/policies/service-routing.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: twinrun-vm-services
  labels:
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        resources: [services]
        operations: [UPDATE, DELETE]
  matchConditions:
    - name: by-the-operator
      expression: request.userInfo.username == 'system:serviceaccount:twinrun:twinrun-operator'
  validations:
    - expression: >-
        request.operation == 'UPDATE'
        && (oldObject.metadata.?ownerReferences.orValue([]).exists(owner, owner.kind == 'VirtualMachineInstance')
        || ['vmi.kubevirt.io/id', 'vm.kubevirt.io/name', 'twinrun.dev/guest'].exists(key, oldObject.spec.?selector[?key].hasValue()))
        && object.metadata.?labels == oldObject.metadata.?labels
        && object.metadata.?annotations == oldObject.metadata.?annotations
        && [dyn(object.spec), dyn(oldObject.spec)].all(spec, spec.all(key,
        key == 'selector' || dyn(object.spec)[?key] == dyn(oldObject.spec)[?key]))
      message: Twinrun's operator may change only the selector and owner of a VM's Service
      reason: Forbidden
---
# Source: twinrun/templates/policies/snapshot-requests.yaml
# A restore or the deletion of a snapshot discards data, so every request must name the real requester. It starts with the user
# name, and the operator rejects a name in any other place. It also ignores a request that an object was created with.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: twinrun-snapshot-requests
  labels:
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [twinrun.dev]
        apiVersions: ["*"]
        resources: [protectedvms]
        operations: [UPDATE]
  matchConditions:
    - name: a-new-request
      expression: >-
        !(object.metadata.?annotations[?'twinrun.dev/snapshot-request'].orValue('')
        in ['', oldObject.metadata.?annotations[?'twinrun.dev/snapshot-request'].orValue('')])
  variables:
    - name: text
      expression: object.metadata.annotations['twinrun.dev/snapshot-request']
    # JSON-escaped.
    - name: prefix
      expression: >-
        '{"who":"' + request.userInfo.username.replace('\\', '\\\\').replace('"', '\\"') + '",'
  validations:
    - expression: variables.text.startsWith(variables.prefix)
      messageExpression: >-
        'annotation twinrun.dev/snapshot-request must begin with your user name, ' + variables.prefix
        + ': use kubectl twinrun snapshot or restore'
      reason: Forbidden
---
# Source: twinrun/templates/policies/stale-claims.yaml
# Denies copies of a claim whose replica is stale or partly synced. Backup tools take the claims that a VirtualMachine names, which
# are the standby's after a failover. Evaluated for each ProtectedVM in the namespace.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: twinrun-stale-claims
  labels:
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
spec:
  failurePolicy: Ignore
  paramKind: { apiVersion: twinrun.dev/v1alpha1, kind: ProtectedVM }
  matchConstraints:
    objectSelector:
      matchExpressions:
        - { key: twinrun.dev/allow-stale, operator: NotIn, values: ["true"] }
    resourceRules:
      - apiGroups: [snapshot.storage.k8s.io]
        apiVersions: ["*"]
        resources: [volumesnapshots]
        operations: [CREATE]
      - apiGroups: [""]
        apiVersions: [v1]
        resources: [persistentvolumeclaims]
        operations: [CREATE]
      - apiGroups: [cdi.kubevirt.io]
        apiVersions: ["*"]
        resources: [datavolumes]
        operations: [CREATE]
      - apiGroups: [export.kubevirt.io]
        apiVersions: ["*"]
        resources: [virtualmachineexports]
        operations: [CREATE]
      - apiGroups: [harvesterhci.io]
        apiVersions: ["*"]
        resources: [virtualmachineimages]
        operations: [CREATE]
  variables:
    - name: spec
      expression: dyn(object).?spec.orValue({})
    - name: source
      expression: variables.spec.?source.orValue({})
    # The kind, namespace and name of what is copied.
    - name: subject
      expression: >-
        request.resource.resource == 'volumesnapshots' ? dyn({'name': variables.source.?persistentVolumeClaimName.orValue('')})
        : request.resource.resource == 'persistentvolumeclaims'
        ? variables.spec.?dataSourceRef.orValue(variables.spec.?dataSource.orValue({}))
        : request.resource.resource == 'datavolumes' ? variables.source.?pvc.orValue({})
        : request.resource.resource == 'virtualmachineimages'
        ? dyn({'name': variables.spec.?pvcName.orValue(''), 'namespace': variables.spec.?pvcNamespace.orValue('')})
        : variables.source
    - name: kind
      expression: >-
        variables.subject.?namespace.orValue('') in ['', request.namespace]
        ? variables.subject.?kind.orValue('PersistentVolumeClaim') : ''
    - name: name
      expression: variables.subject.?name.orValue('')
    - name: stale
      expression: params.?status.?staleClaims.orValue([])
    # A recovered VirtualMachine has the name of its ProtectedVM.
    - name: protected
      expression: >-
        params.spec.?recoverFrom.?use.orValue('') == 'Takeover' ? params.metadata.name
        : params.spec.?virtualMachineRef.?name.orValue('')
    # The API server's type check knows no params in a message.
    - name: owner
      expression: string(params.metadata.name)
  validations:
    - expression: >-
        !(variables.kind == 'PersistentVolumeClaim' && variables.name in variables.stale)
        && !(variables.kind == 'VirtualMachine' && variables.name == variables.protected && variables.stale.size() > 0)
      messageExpression: >-
        variables.kind + ' ' + variables.name + ' may lack the latest data of ProtectedVM ' + variables.owner
        + ' (status.staleClaims): wait until its replicas are in sync, or use kubectl twinrun export ' + variables.owner
        + '; to copy it anyway, label the copy twinrun.dev/allow-stale=true'
      reason: Forbidden
---
# Source: twinrun/templates/policies/unprotected-migrations.yaml
# An instance whose protection has ended stays tied to its node until it is restarted. KubeVirt would accept its migration and leave
# it pending. Such an instance has the annotation twinrun.dev/guest, but no longer the label. No data depends on this policy, so it
# fails open.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: twinrun-unprotected-migrations
  labels:
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
spec:
  failurePolicy: Ignore
  paramKind: { apiVersion: kubevirt.io/v1, kind: VirtualMachineInstance }
  matchConstraints:
    resourceRules:
      - apiGroups: [kubevirt.io]
        apiVersions: ["*"]
        resources: [virtualmachineinstancemigrations]
        operations: [CREATE]
  validations:
    - expression: >-
        params.metadata.name != object.spec.?vmiName.orValue('') || !params.metadata.?annotations[?'twinrun.dev/guest'].hasValue()
      messageExpression: >-
        'this VM was started under protection by Twinrun, and cannot be live-migrated until it is restarted: virtctl restart '
        + object.spec.?vmiName.orValue('') + ' -n ' + request.namespace
      reason: Forbidden
---
# Source: twinrun/templates/policies/vm-deletion.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: twinrun-adopted-vm-data-deletion
  labels:
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
  annotations:
    argocd.argoproj.io/compare-options: IgnoreExtraneous
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    kustomize.toolkit.fluxcd.io/prune: disabled
spec:
  # The lookup fails once the CRD is gone, which must not block the deletion of every namespace and claim.
  failurePolicy: Ignore
  paramKind: {"apiVersion":"kubevirt.io/v1","kind":"VirtualMachine"}
  matchConstraints:
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        resources: [persistentvolumeclaims]
        operations: [DELETE]
      - apiGroups: [cdi.kubevirt.io]
        apiVersions: ["*"]
        resources: [datavolumes]
        operations: [DELETE]
    objectSelector:
      matchExpressions:
        - { key: twinrun.dev/allow-delete, operator: NotIn, values: ["true"] }
  matchConditions:
    - name: not-deleted-yet
      expression: oldObject != null && !has(dyn(oldObject).metadata.deletionTimestamp)
    - name: not-by-twinrun
      expression: request.userInfo.username != 'system:serviceaccount:twinrun:twinrun-operator'
  variables:
    - name: vm
      expression: dyn(params)
    - name: target
      expression: dyn(oldObject).metadata
    - name: isProtected
      expression: >-
        variables.vm.metadata.?annotations[?'twinrun.dev/original'].hasValue()
        || 'twinrun.dev/protection' in variables.vm.metadata.?finalizers.orValue([])
        && variables.vm.spec.?recoverFrom.?use.orValue('') != 'Test'
    - name: hasConsent
      expression: >-
        variables.vm.metadata.?labels[?'twinrun.dev/allow-delete'].orValue('') == 'true'
        || variables.vm.metadata.?annotations[?'twinrun.dev/discard-disks'].orValue('') == 'true'
        || request.resource.resource != 'namespaces' && dyn(namespaceObject).?status.?phase.orValue('') == 'Terminating'
    - name: spec
      expression: variables.vm.spec.?virtualMachineTemplate.?spec.orValue(variables.vm.spec)
    # The status has the claims that the VM still has, whatever an edit has put into the spec. Other policies deny such edits of a
    # template or a VirtualMachine.
    - name: isAttached
      expression: >-
        variables.vm.spec.?hardware.?disks.orValue([]).exists(each,
        each.?claimName.orValue('') == variables.target.name && each.?state.orValue('') != 'Absent')
        || variables.vm.?status.?hardware.?disks.orValue([]).exists(each, each.?claimName.orValue('') == variables.target.name)
    # No tool prunes a volume that Twinrun, KubeVirt or CDI has created, and users delete those to replace a lost one.
    - name: risksData
      expression: >-
        request.resource.resource == 'namespaces'
        || !has(variables.target.ownerReferences) && !variables.target.?labels[?'twinrun.dev/guest'].hasValue()
        && !variables.spec.?dataVolumeTemplates.orValue([]).exists(each, each.metadata.name == variables.target.name)
        && (variables.isAttached || variables.spec.?template.?spec.?volumes.orValue([]).exists(each,
        each.?persistentVolumeClaim.?claimName.orValue(each.?dataVolume.?name.orValue('')) == variables.target.name))
  validations:
    - expression: "!variables.isProtected || variables.hasConsent || !variables.risksData"
      messageExpression: >-
        'VM ' + string(variables.vm.metadata.name) + ' is protected, and this deletion could lead to the loss of its disks. '
        + 'End the protection with kubectl twinrun unprotect; or, to delete this ' + request.kind.kind
        + ' anyway, label it twinrun.dev/allow-delete=true'
      reason: Forbidden
---
# Source: twinrun/templates/policies/vm-deletion.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: twinrun-vm-data-deletion
  labels:
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
  annotations:
    argocd.argoproj.io/compare-options: IgnoreExtraneous
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    kustomize.toolkit.fluxcd.io/prune: disabled
spec:
  # The lookup fails once the CRD is gone, which must not block the deletion of every namespace and claim.
  failurePolicy: Ignore
  paramKind: {"apiVersion":"twinrun.dev/v1alpha1","kind":"ProtectedVM"}
  matchConstraints:
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        resources: [persistentvolumeclaims, namespaces]
        operations: [DELETE]
      - apiGroups: [cdi.kubevirt.io]
        apiVersions: ["*"]
        resources: [datavolumes]
        operations: [DELETE]
    objectSelector:
      matchExpressions:
        - { key: twinrun.dev/allow-delete, operator: NotIn, values: ["true"] }
  matchConditions:
    - name: not-deleted-yet
      expression: oldObject != null && !has(dyn(oldObject).metadata.deletionTimestamp)
    - name: not-by-twinrun
      expression: request.userInfo.username != 'system:serviceaccount:twinrun:twinrun-operator'
  variables:
    - name: vm
      expression: dyn(params)
    - name: target
      expression: dyn(oldObject).metadata
    - name: isProtected
      expression: >-
        variables.vm.metadata.?annotations[?'twinrun.dev/original'].hasValue()
        || 'twinrun.dev/protection' in variables.vm.metadata.?finalizers.orValue([])
        && variables.vm.spec.?recoverFrom.?use.orValue('') != 'Test'
    - name: hasConsent
      expression: >-
        variables.vm.metadata.?labels[?'twinrun.dev/allow-delete'].orValue('') == 'true'
        || variables.vm.metadata.?annotations[?'twinrun.dev/discard-disks'].orValue('') == 'true'
        || request.resource.resource != 'namespaces' && dyn(namespaceObject).?status.?phase.orValue('') == 'Terminating'
    - name: spec
      expression: variables.vm.spec.?virtualMachineTemplate.?spec.orValue(variables.vm.spec)
    # The status has the claims that the VM still has, whatever an edit has put into the spec. Other policies deny such edits of a
    # template or a VirtualMachine.
    - name: isAttached
      expression: >-
        variables.vm.spec.?hardware.?disks.orValue([]).exists(each,
        each.?claimName.orValue('') == variables.target.name && each.?state.orValue('') != 'Absent')
        || variables.vm.?status.?hardware.?disks.orValue([]).exists(each, each.?claimName.orValue('') == variables.target.name)
    # No tool prunes a volume that Twinrun, KubeVirt or CDI has created, and users delete those to replace a lost one.
    - name: risksData
      expression: >-
        request.resource.resource == 'namespaces'
        || !has(variables.target.ownerReferences) && !variables.target.?labels[?'twinrun.dev/guest'].hasValue()
        && !variables.spec.?dataVolumeTemplates.orValue([]).exists(each, each.metadata.name == variables.target.name)
        && (variables.isAttached || variables.spec.?template.?spec.?volumes.orValue([]).exists(each,
        each.?persistentVolumeClaim.?claimName.orValue(each.?dataVolume.?name.orValue('')) == variables.target.name))
  validations:
    - expression: "!variables.isProtected || variables.hasConsent || !variables.risksData"
      messageExpression: >-
        'VM ' + string(variables.vm.metadata.name) + ' is protected, and this deletion could lead to the loss of its disks. '
        + 'End the protection with kubectl twinrun unprotect; or, to delete this ' + request.kind.kind
        + ' anyway, label it twinrun.dev/allow-delete=true'
      reason: Forbidden
---
# Source: twinrun/templates/policies/vm-deletion.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: twinrun-vm-deletion
  labels:
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
  annotations:
    argocd.argoproj.io/compare-options: IgnoreExtraneous
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    kustomize.toolkit.fluxcd.io/prune: disabled
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [twinrun.dev]
        apiVersions: ["*"]
        resources: [protectedvms]
        operations: [DELETE]
      - apiGroups: [kubevirt.io]
        apiVersions: ["*"]
        resources: [virtualmachines]
        operations: [DELETE]
    objectSelector:
      matchExpressions:
        - { key: twinrun.dev/allow-delete, operator: NotIn, values: ["true"] }
  matchConditions:
    - name: not-deleted-yet
      expression: oldObject != null && !has(dyn(oldObject).metadata.deletionTimestamp)
    - name: not-by-twinrun
      expression: request.userInfo.username != 'system:serviceaccount:twinrun:twinrun-operator'
  variables:
    - name: vm
      expression: dyn(oldObject)
    - name: target
      expression: dyn(oldObject).metadata
    - name: isProtected
      expression: >-
        variables.vm.metadata.?annotations[?'twinrun.dev/original'].hasValue()
        || 'twinrun.dev/protection' in variables.vm.metadata.?finalizers.orValue([])
        && variables.vm.spec.?recoverFrom.?use.orValue('') != 'Test'
    - name: hasConsent
      expression: >-
        variables.vm.metadata.?labels[?'twinrun.dev/allow-delete'].orValue('') == 'true'
        || variables.vm.metadata.?annotations[?'twinrun.dev/discard-disks'].orValue('') == 'true'
        || request.resource.resource != 'namespaces' && dyn(namespaceObject).?status.?phase.orValue('') == 'Terminating'
    # A recovered or converted VM remains as a VirtualMachine that is not in Git.
    - name: risksData
      expression: >-
        !has(variables.vm.spec.recoverFrom) && !(has(variables.vm.spec.virtualMachineTemplate)
        && variables.vm.metadata.?annotations[?'twinrun.dev/keep-vm'].orValue('') == 'true')
  validations:
    - expression: "!variables.isProtected || variables.hasConsent || !variables.risksData"
      messageExpression: >-
        'VM ' + string(variables.vm.metadata.name) + ' is protected, and this deletion could lead to the loss of its disks. '
        + 'End the protection with kubectl twinrun unprotect; or, to delete this ' + request.kind.kind
        + ' anyway, label it twinrun.dev/allow-delete=true'
      reason: Forbidden
---
# Source: twinrun/templates/agent/reservation.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: twinrun-reservation-pods
  labels:
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
spec:
  policyName: twinrun-reservation-pods
  validationActions: [Deny]
---
# Source: twinrun/templates/policies/agent-reports.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: twinrun-agent-reports
  labels:
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
spec:
  policyName: twinrun-agent-reports
  validationActions: [Deny]
---
# Source: twinrun/templates/policies/cd-pods.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: twinrun-cd-pods
  labels:
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
spec:
  policyName: twinrun-cd-pods
  validationActions: [Deny]
---
# Source: twinrun/templates/policies/crd-deletion.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: twinrun-crd-deletion
  labels:
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
  annotations:
    argocd.argoproj.io/compare-options: IgnoreExtraneous
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    kustomize.toolkit.fluxcd.io/prune: disabled
spec:
  policyName: twinrun-crd-deletion
  paramRef:
    namespace: "twinrun"
    selector: {}
    parameterNotFoundAction: Allow
  validationActions: [Deny]
---
# Source: twinrun/templates/policies/guest-devices.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: twinrun-guest-devices
  labels:
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
spec:
  policyName: twinrun-guest-devices
  validationActions: [Deny]
---
# Source: twinrun/templates/policies/guest-marks.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: twinrun-guest-marks
  labels:
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
spec:
  policyName: twinrun-guest-marks
  validationActions: [Deny]
---
# Source: twinrun/templates/policies/guest-migrations.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: twinrun-guest-migrations
  labels:
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
spec:
  policyName: twinrun-guest-migrations
  paramRef:
    namespace: "twinrun"
    selector: {}
    parameterNotFoundAction: Allow
  validationActions: [Deny]
---
# Source: twinrun/templates/policies/guest-snapshots.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: twinrun-guest-snapshots
  labels:
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
spec:
  policyName: twinrun-guest-snapshots
  # Looked up in the request's namespace.
  paramRef:
    selector: {}
    parameterNotFoundAction: Allow
  validationActions: [Deny]
---
# Source: twinrun/templates/policies/guest-starts.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: twinrun-guest-starts
  labels:
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
spec:
  policyName: twinrun-guest-starts
  paramRef:
    namespace: "twinrun"
    selector: {}
    parameterNotFoundAction: Allow
  validationActions: [Deny]
---
# Source: twinrun/templates/policies/guest-stops.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: twinrun-guest-stops
  labels:
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
spec:
  policyName: twinrun-guest-stops
  validationActions: [Deny]
---
# Source: twinrun/templates/policies/guest-template.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: twinrun-guest-template
  labels:
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
spec:
  policyName: twinrun-guest-template
  validationActions: [Deny]
---
# Source: twinrun/templates/policies/machine-deletion.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: twinrun-machine-deletion
  labels:
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
spec:
  policyName: twinrun-machine-deletion
  validationActions: [Warn]
---
# Source: twinrun/templates/policies/one-protection.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: twinrun-one-protection
  labels:
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
spec:
  policyName: twinrun-one-protection
  # Looked up in the request's namespace.
  paramRef:
    selector: {}
    parameterNotFoundAction: Allow
  validationActions: [Deny]
---
# Source: twinrun/templates/policies/owner-overrides.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: twinrun-owner-overrides
  labels:
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
spec:
  policyName: twinrun-owner-overrides
  validationActions: [Deny]
---
# Source: twinrun/templates/policies/primary-deletion.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: twinrun-primary-deletion
  labels:
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
spec:
  policyName: twinrun-primary-deletion
  paramRef:
    namespace: "twinrun"
    selector: {}
    parameterNotFoundAction: Allow
  validationActions: [Deny]
---
# Source: twinrun/templates/policies/prober-pods.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: twinrun-prober-pods
  labels:
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
spec:
  policyName: twinrun-prober-pods
  validationActions: [Deny]
---
# Source: twinrun/templates/policies/prober-pods.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: twinrun-prober-secrets
  labels:
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
spec:
  policyName: twinrun-prober-secrets
  validationActions: [Deny]
---
# Source: twinrun/templates/policies/recovery-consent.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: twinrun-recovery-consent
  labels:
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
spec:
  policyName: twinrun-recovery-consent
  validationActions: [Deny]
---
# Source: twinrun/templates/policies/recovery-starts.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: twinrun-recovery-starts
  labels:
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
spec:
  policyName: twinrun-recovery-starts
  validationActions: [Deny]
---
# Source: twinrun/templates/policies/service-routing.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: twinrun-replica-pods
  labels:
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
spec:
  policyName: twinrun-replica-pods
  validationActions: [Deny]
---
# Source: twinrun/templates/policies/service-routing.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: twinrun-vm-services
  labels:
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
spec:
  policyName: twinrun-vm-services
  validationActions: [Deny]
---
# Source: twinrun/templates/policies/snapshot-requests.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: twinrun-snapshot-requests
  labels:
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
spec:
  policyName: twinrun-snapshot-requests
  validationActions: [Deny]
---
# Source: twinrun/templates/policies/stale-claims.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: twinrun-stale-claims
  labels:
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
spec:
  policyName: twinrun-stale-claims
  # Looked up in the request's namespace.
  paramRef:
    selector: {}
    parameterNotFoundAction: Allow
  validationActions: [Deny]
---
# Source: twinrun/templates/policies/unprotected-migrations.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: twinrun-unprotected-migrations
  labels:
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
spec:
  policyName: twinrun-unprotected-migrations
  # Without a namespace, these are the instances in the migration's namespace.
  paramRef:
    selector:
      matchExpressions:
        - { key: twinrun.dev/guest, operator: DoesNotExist }
    parameterNotFoundAction: Allow
  validationActions: [Deny]
---
# Source: twinrun/templates/policies/vm-deletion.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: twinrun-adopted-vm-data-deletion
  labels:
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
  annotations:
    argocd.argoproj.io/compare-options: IgnoreExtraneous
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    kustomize.toolkit.fluxcd.io/prune: disabled
spec:
  policyName: twinrun-adopted-vm-data-deletion
  # Looked up in the request's namespace, which for a Namespace is its name.
  paramRef:
    selector: {}
    parameterNotFoundAction: Allow
  validationActions: [Deny]
---
# Source: twinrun/templates/policies/vm-deletion.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: twinrun-vm-data-deletion
  labels:
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
  annotations:
    argocd.argoproj.io/compare-options: IgnoreExtraneous
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    kustomize.toolkit.fluxcd.io/prune: disabled
spec:
  policyName: twinrun-vm-data-deletion
  # Looked up in the request's namespace, which for a Namespace is its name.
  paramRef:
    selector: {}
    parameterNotFoundAction: Allow
  validationActions: [Deny]
---
# Source: twinrun/templates/policies/vm-deletion.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: twinrun-vm-deletion
  labels:
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
  annotations:
    argocd.argoproj.io/compare-options: IgnoreExtraneous
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    kustomize.toolkit.fluxcd.io/prune: disabled
spec:
  policyName: twinrun-vm-deletion
  validationActions: [Deny]
