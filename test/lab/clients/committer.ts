/**
 * Client that commits continuously and prints each acknowledgement time, to measure the work lost in a site failure.
 *
 *   node test/lab/clients/committer.ts commit HOST    prints each commit's number and Unix time in milliseconds
 *   node test/lab/clients/committer.ts add HOST       commits the next 100 rows
 *   node test/lab/clients/committer.ts count HOST     prints the row count, and `isWhole`: contiguous from 1
 */
import { setTimeout as sleep } from "node:timers/promises";
import { openPostgres, encodeQuery } from "./ledger.ts";

/** Connection number in this client's rows; other clients use lower numbers. */
const CONNECTION = 5_000;
const TIMEOUT_MS = 300_000;
/** Keeps the load negligible. */
const THINK_MS = 20;
const ADDED = 100;

export type CommitCount = { readonly count: number; readonly isWhole: boolean };

async function run(verb: string, host: string): Promise<void> {
  const postgres = await openPostgres(host, TIMEOUT_MS);
  const query = async (text: string): Promise<readonly (readonly string[])[]> => {
    const result = await postgres.exchange(encodeQuery(text), TIMEOUT_MS);
    if (result.tag !== "reply" || result.reply.error !== "") {
      throw new Error(`${text}: ${result.tag === "reply" ? result.reply.error : result.tag}`);
    }
    return result.reply.rows;
  };
  if (verb === "count") {
    const [row] = await query(`select count(*), coalesce(max(number), 0) from ledger where connection = ${CONNECTION}`);
    const [count = 0, newest = 0] = (row ?? []).map(Number);
    const counted: CommitCount = { count, isWhole: count === newest };
    process.stdout.write(`${JSON.stringify(counted)}\n`);
    postgres.close();
    return;
  }
  if (verb === "add") {
    await query(
      `insert into ledger select ${CONNECTION}, max(number) + step from ledger, generate_series(1, ${ADDED}) step
       where connection = ${CONNECTION} group by step`,
    );
    postgres.close();
    return;
  }
  for (let number = 1; ; number += 1) {
    await query(`insert into ledger values (${CONNECTION}, ${number})`);
    process.stdout.write(`${number} ${Date.now()}\n`);
    await sleep(THINK_MS);
  }
}

if (import.meta.main) {
  const [verb = "", host = ""] = process.argv.slice(2);
  await run(verb, host);
}
