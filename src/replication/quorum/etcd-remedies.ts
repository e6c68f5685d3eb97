/** Suggested fixes for etcd errors, matched by error text. */

/** The first remedy whose pattern matches is used. */
const REMEDIES: readonly { readonly pattern: RegExp; readonly remedy: string }[] = [
  {
    pattern: /database space exceeded|alarm NOSPACE/,
    remedy:
      "it accepts no writes until it has space again, so no failover is possible: compact and defragment it or raise its " +
      "--quota-backend-bytes, then etcdctl alarm disarm",
  },
  {
    pattern: /alarm CORRUPT/,
    remedy: "it accepts no writes, so no failover is possible: replace the member that etcdctl alarm list names",
  },
  {
    pattern: /user name is empty/,
    remedy: "it has authentication enabled: give the quorum an etcd user (quorum.etcd.userSecret, or --etcd-user-file)",
  },
  {
    pattern: /authentication failed|permission denied/,
    remedy: "check the name and the password of etcd's user, and that one of its roles may read and write the prefix",
  },
  { pattern: /of etcd's user, readable/, remedy: "the chart takes them from the Secret in quorum.etcd.userSecret" },
];
const DEFAULT_REMEDY =
  "check that etcd has a leader, that its addresses are correct and that it accepts the quorum's certificate";

export const findEtcdRemedy = (why: string): string =>
  REMEDIES.find(({ pattern }) => pattern.test(why))?.remedy ?? DEFAULT_REMEDY;
