/**
 * Time scaling, preloaded into every Node process in the KVM test machine. Timers and performance.now() run
 * TWINRUN_SLOWNESS times slower, which scales every timeout of the product and the tests without listing them here.
 *
 * Plain sleeps (node:timers/promises) are unchanged, as is the wall clock, which logs and certificates need. A test
 * that compares a guest's clock with Node's needs TWINRUN_SLOWNESS=1.
 */
const slowness = Number(process.env["TWINRUN_SLOWNESS"] ?? 1);

type Start = (callback: () => void, ms?: number, ...rest: unknown[]) => unknown;

function slowDown(start: Start): Start {
  return (callback, ms = 0, ...rest) => start(callback, Math.min(ms * slowness, 2 ** 31 - 1), ...rest);
}

if (slowness !== 1) {
  const { setTimeout, setInterval } = globalThis;
  Object.assign(globalThis, {
    setTimeout: Object.assign(slowDown(setTimeout), setTimeout),
    setInterval: slowDown(setInterval),
  });
  const realNow = performance.now.bind(performance);
  Object.defineProperty(performance, "now", { value: () => realNow() / slowness });
}
