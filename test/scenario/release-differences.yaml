# The accepted differences of release-replay.system.test.ts, by release and scenario. Each needs a reason: it corrects a wrong result,
# or only adds information. `lines` is what the test prints: - for the earlier operator, + for today's.
0.3.0:
  own-replica-label: &placementMet
    reason: A new condition shows that the node no longer matches the placement. Nothing moves.
    lines: |
      + status PlacementMet False ReplicaDiffers
  primary-label: *placementMet
