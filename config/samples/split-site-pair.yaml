# Two sites, such as two buildings. A VM that references this pair gets one replica at each:
#   placement:
#     splitSitePairRef: { name: campus }
# Run the quorum at a third, witness site (chart value quorum.nodeSelector), so that it survives the loss of either site.
apiVersion: twinrun.dev/v1alpha1
kind: SplitSitePair
metadata:
  name: campus
spec:
  sites:
    - name: north
      nodeSelector: { topology.kubernetes.io/zone: north }
    - name: south
      nodeSelector: { topology.kubernetes.io/zone: south }
  maxRoundTripMs: 10
