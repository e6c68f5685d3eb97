/** QEMU's command line options, and their values in either documented syntax: `key=value,...` or JSON. */

export type QemuValues = Readonly<Record<string, string>>;

export type QemuOption = { readonly name: string; readonly value: string };

/** `command` begins with the program. One or two dashes begin an option's name; what follows without any is its value. */
export const listQemuOptions = (command: readonly string[]): readonly QemuOption[] =>
  command.flatMap((arg, index) => {
    const next = command[index + 1] ?? "-";
    const isName = index > 0 && /^--?[A-Za-z]/.test(arg);
    return isName ? [{ name: arg.replace(/^--?/, ""), value: next.startsWith("-") ? "" : next }] : [];
  });

/** `impliedKey` is the implied key of a leading value that has none. Malformed JSON yields no values. */
export function parseQemuValues(text: string, impliedKey: string): QemuValues {
  if (text.startsWith("{")) {
    try {
      const fields = Object.entries(JSON.parse(text) as Readonly<Record<string, unknown>>);
      return Object.fromEntries(fields.map(([key, value]) => [key, String(value)]));
    } catch {
      return {};
    }
  }
  // A comma that belongs to a value is written twice.
  const parts = text.replaceAll(",,", "\0").split(",");
  const pairs = parts.map((part, index) => {
    const at = part.indexOf("=");
    const [key, value] =
      at < 0 ? [index === 0 ? impliedKey : part, index === 0 ? part : "on"] : [part.slice(0, at), part.slice(at + 1)];
    return [key, value.replaceAll("\0", ",")] as const;
  });
  return Object.fromEntries(pairs);
}

export const encodeQemuValues = (values: QemuValues): string =>
  Object.entries(values)
    .map(([key, value]) => `${key}=${value.replaceAll(",", ",,")}`)
    .join(",");
