/**
 * Makes a test of `make unit` fail on Linux if it would fail on a machine that has only Node and git, such as a Mac. This finds
 * wrongly named files; it is no sandbox, and does not look into child processes.
 */
import childProcess from "node:child_process";
import dgram from "node:dgram";
import fs from "node:fs";
import Module, { syncBuiltinESMExports } from "node:module";
import net from "node:net";
import { basename } from "node:path";

/** Violations are also recorded, because the code under test may catch the error. */
export const guard = { isOn: true, violations: [] };

/** `findNeed` gets the arguments of a call, and returns what the call needs besides Node, or false. */
function watch(owner, names, findNeed) {
  for (const name of names.filter((each) => each in owner)) {
    owner[name] = new Proxy(owner[name], {
      apply(original, self, args) {
        const need = guard.isOn && findNeed(...args);
        if (!need) {
          return Reflect.apply(original, self, args);
        }
        const message = `This test needs ${need}: name its file *.system.test.ts`;
        const error = Object.assign(new Error(message), { code: "NotAUnitTest" });
        guard.violations.push(error);
        throw error;
      },
    });
  }
}

const findProgram = (file) => !["node", "git"].includes(basename(file)) && `the program ${file}`;
watch(childProcess, ["spawnSync", "execFileSync", "execSync"], findProgram);
watch(childProcess.ChildProcess.prototype, ["spawn"], ({ file }) => findProgram(file));

// Jest loads native modules with Node's own require.
watch(Module.prototype, ["require"], (id) => id.endsWith("koffi.node") && "koffi");

const LINUX_PATH = /^\/(proc|sys|dev\/(shm|full|net|kvm))(\/|$)|\/build\/(twinrun-shim[.]so|console)/;
const findPath = (path) => LINUX_PATH.test(String(path)) && String(path);
const withSync = (names) => names.flatMap((name) => [name, `${name}Sync`]);
for (const owner of [fs, fs.promises]) {
  watch(
    owner,
    withSync(["open", "readFile", "writeFile", "copyFile", "readdir", "readlink", "stat", "mkdtemp"]),
    findPath,
  );
  watch(owner, withSync(["chown", "fchown", "lchown"]), (_, uid) => ![-1, process.getuid()].includes(uid) && "root");
}

/** macOS has neither abstract sockets nor loopback addresses besides 127.0.0.1. */
function findAddress(...args) {
  const names = args.flat().flatMap((each) => [each, each?.host, each?.address, each?.localAddress, each?.path]);
  const name = names.find((each) => typeof each === "string" && /^(\0|127[.](?!0[.]0[.]1$))/.test(each));
  return name !== undefined && `the address ${name}`;
}
watch(net.Server.prototype, ["listen"], findAddress);
watch(net.Socket.prototype, ["connect"], findAddress);
watch(dgram.Socket.prototype, ["bind"], findAddress);

syncBuiltinESMExports();
