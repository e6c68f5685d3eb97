/**
 * Timeout that fires only after pending I/O has been read. The event loop runs timers before sockets, so after a stall
 * a plain timer would miss a response that has already arrived. Returns a function that cancels it.
 */
export function startLateTimer(afterMs: number, onTimeout: () => void): () => void {
  let immediate: NodeJS.Immediate | undefined;
  const timer = setTimeout(() => {
    immediate = setImmediate(onTimeout);
  }, afterMs);
  return () => {
    clearTimeout(timer);
    clearImmediate(immediate);
  };
}
