import { expect, test } from "@jest/globals";
import { PowerPage } from "./power-page.ts";

test("only a POST to the full URL switches a node, and the page then offers the opposite action", async () => {
  const did: string[] = [];
  const page = await PowerPage.open(["node-a", "node-b"], async (command, node) => did.push(`${command} ${node}`));
  try {
    const post = (path: string): Promise<Response> => fetch(new URL(path, page.address), { method: "POST" });
    const refused = [
      fetch(new URL("/", page.address)),
      fetch(`${page.address}node-a/off`),
      post("/node-a/off"),
      post("node-c/off"),
    ];
    expect([(await Promise.all(refused)).map(({ status }) => status), did]).toEqual([[404, 404, 404, 404], []]);
    expect(await (await post("node-a/off")).text()).toMatch(/Power on node-a.*Power off node-b/);
    expect(did).toEqual(["power-off node-a"]);
  } finally {
    page.close();
  }
});
