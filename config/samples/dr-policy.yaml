# Replicates recovery points to a vault at another site. Reference this policy in a ProtectedVM:
#   disasterRecovery:
#     policyRef: { name: far-away }
# To create the Secret, see docs/guides/dr/replicate.md.
apiVersion: twinrun.dev/v1alpha1
kind: DRPolicy
metadata:
  name: far-away
spec:
  target:
    endpoint: vault.example.org:7443
    credentialsSecretRef: { name: far-away }
  # Without this list, every namespace may use the policy.
  # allowedNamespaces: [shop]
  recoveryPointObjectiveSeconds: 60
  # The guest agent freezes the file systems for one point per hour. Crash never freezes them.
  consistency: Application
  # 2 MiB/s during business hours, 10 MiB/s otherwise.
  bandwidth:
    mibPerSecond: 10
    hours:
      - { from: "08:00", to: "18:00", mibPerSecond: 2 }
  timeZone: Europe/Berlin
  # Include memory every 15 minutes, so that a VM can resume instead of booting.
  memory: { everyMinutes: 15 }
  # Request a daily boot test of each VM at the vault.
  tests: { everyDays: 1 }
