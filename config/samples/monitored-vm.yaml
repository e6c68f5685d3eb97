# Protects the existing VirtualMachine web (docs/guides/protect.md), and probes its web service and database
# (docs/guides/monitoring/probes.md).
apiVersion: twinrun.dev/v1alpha1
kind: ProtectedVM
metadata:
  name: web
  namespace: shop
spec:
  mode: FaultTolerant
  virtualMachineRef: { name: web }
  placement:
    nodes: [node-a, node-b]
  monitoring:
    probes:
      - name: shop
        port: 443
        https: { path: /health, serverName: shop.example, expectStatus: 200 }
        objective: { latencyMs: 150, percent: 99 }
      - name: db
        port: 5432
        postgres: { credentialsSecretRef: { name: probe } } # with the entries username and password
    dependsOn:
      - protectedVm: ledger
      - service: payments
    network: { name: lan, attachment: lan-probers } # only if the VM's own attachment gives pods no address
    notify: { team: payments }
