/** The ConfigMap of revoked certificates. Its keys are `ROLE.NAME`, such as `node.a`, each with a time or `all`. */
export const REVOKED_CONFIG_MAP = "twinrun-revoked";
