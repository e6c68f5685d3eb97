/** Jest would transform a TypeScript teardown, and get another instance of the module than environment.mjs has. */
export { stopCluster as default } from "../../test/e2e/shared-cluster.ts";
