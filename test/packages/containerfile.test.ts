/** Static checks of the Containerfile. Only the shard `release` builds it. */
import { expect, test } from "@jest/globals";
import { expectNone, paths, read } from "../repository.ts";

const isWithin = (path: string, place: string): boolean => path === place || path.startsWith(`${place}/`);

// Docker, buildah and podman all read .dockerignore. It hides everything, and then names what a build may see.
test("all that the Containerfile copies is in the checkout, and is not hidden from the build", () => {
  const copies = [...read("config/image/Containerfile").text.matchAll(/^COPY (?!--from)(.+) \S+$/gm)];
  const copied = copies.flatMap(([, names = ""]) => names.split(" "));
  const included = [...read(".dockerignore").text.matchAll(/^!(.+)$/gm)].map(([, place = ""]) => place);
  expect(copied).toContain("src");
  expectNone(copied.filter((name) => !paths.some((path) => isWithin(path, name))));
  expectNone(copied.filter((name) => !included.some((place) => isWithin(name, place))));
});
