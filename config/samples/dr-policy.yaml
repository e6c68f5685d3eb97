# A vault at another site that keeps recovery points. A guest that names this policy sends its points there:
#
#   disasterRecovery:
#     policyRef: { name: far-away }
#
# docs/guides/dr/replicate.md says how to make the Secret.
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
  # For one point an hour the agent in the guest freezes its file systems. Crash: for none.
  consistency: Application
  # 2 MiB/s while people work, 10 MiB/s otherwise.
  bandwidth:
    mibPerSecond: 10
    hours:
      - { from: "08:00", to: "18:00", mibPerSecond: 2 }
  timeZone: Europe/Berlin
  # Every 15 minutes a point from which a guest goes on instead of booting.
  memory: { everyMinutes: 15 }
  # Asks the vault to boot a point of each guest every day.
  tests: { everyDays: 1 }
