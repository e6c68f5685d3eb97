import { expect, test } from "@jest/globals";
import { findGuestAgentChannel } from "./guest-agent-channel.ts";

const port = ["-device", "virtserialport,bus=serial.0,chardev=agent,name=org.qemu.guest_agent.0"];
const other = [
  "-chardev",
  "socket,id=console,path=/run/console.sock,server=on",
  "-device",
  "virtconsole,chardev=console",
];

test.each([
  [
    "the socket behind the agent's port",
    [...other, "-chardev", "socket,id=agent,path=/run/a.sock,server=on", ...port],
    "/run/a.sock",
  ],
  ["a path with a comma and a sign", ["-chardev", "socket,path=/run/a,,b=c.sock,id=agent", ...port], "/run/a,b=c.sock"],
  ["nothing without a port", ["-chardev", "socket,id=agent,path=/run/a.sock"], undefined],
  ["nothing without a socket", [...other, ...port], undefined],
])("finds %s", (_what, args, path) => {
  expect(findGuestAgentChannel(args)).toBe(path);
});
