/**
 * Finds the socket of the guest agent channel in QEMU's command line:
 *
 *   -chardev socket,id=ID,path=PATH,server=on,wait=off
 *   -device virtserialport,chardev=ID,name=org.qemu.guest_agent.0
 */
const CHANNEL = "org.qemu.guest_agent.0";

/** Undefined if the guest has no such channel, or it is not a Unix socket. */
export function findGuestAgentChannel(args: readonly string[]): string | undefined {
  const port = listOptions(args, "-device").find(({ name }) => name === CHANNEL);
  const chardev = listOptions(args, "-chardev").find(({ id }) => id !== undefined && id === port?.["chardev"]);
  return chardev?.["path"];
}

type Options = Readonly<Record<string, string | undefined>>;

/** Parses the options of each occurrence of a flag. */
function listOptions(args: readonly string[], flag: string): readonly Options[] {
  const given = args.filter((_, index) => args[index - 1] === flag);
  return given.map((options) => Object.fromEntries(splitOptions(options)));
}

/** Two commas in a value stand for one. */
function splitOptions(text: string): readonly (readonly [name: string, value: string])[] {
  return text
    .replaceAll(",,", "\0")
    .split(",")
    .map((option) => {
      const [name = "", ...value] = option.replaceAll("\0", ",").split("=");
      return [name, value.join("=")];
    });
}
