/**
 * Jest environment with plain globals. Jest detects leaks with a proxy on the global object, which intercepts every access to
 * `Promise`, `Array` or `Math` and makes test/scenario three times slower.
 *
 * It also provides the cluster that test files share, and applies unit-guard.mjs if TWINRUN_UNIT=1.
 */
import vm from "node:vm";
import { TestEnvironment } from "jest-environment-node";
import { acquireCluster, stopCluster } from "../../test/e2e/shared-cluster.ts";

export default class PlainGlobals extends TestEnvironment {
  #isUnit;
  #guard;
  #hasFailed = false;

  constructor(config, context) {
    const { createContext } = vm;
    vm.createContext = () => createContext(vm.constants.DONT_CONTEXTIFY);
    try {
      super(config, context);
    } finally {
      vm.createContext = createContext;
    }
    this.global.sharedCluster = { acquire: acquireCluster, stop: stopCluster };
    this.#isUnit = process.env.TWINRUN_UNIT === "1" && !context.testPath.endsWith(".system.test.ts");
  }

  async setup() {
    await super.setup();
    if (this.#isUnit) {
      this.#guard = Object.assign((await import("./unit-guard.mjs")).guard, { isOn: true, violations: [] });
    }
  }

  handleTestEvent({ name }, state) {
    if (this.#guard !== undefined && name === "run_finish") {
      state.unhandledErrors.push(...this.#guard.violations.slice(0, 1));
    }
    this.#hasFailed ||= ["test_fn_failure", "hook_failure", "error"].includes(name);
  }

  async teardown() {
    if (this.#guard !== undefined) {
      this.#guard.isOn = false;
    }
    // After a failure the cluster's state is unknown. The global teardown does not reach a worker process.
    if (this.#hasFailed || process.send !== undefined) {
      await stopCluster();
    }
    await super.teardown();
  }
}
