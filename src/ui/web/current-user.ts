import { call } from "./api-client.ts";

type SelfReview = { readonly status?: { readonly userInfo?: { readonly username?: string } } };

/** The name of the user, as the API server knows it. */
export async function fetchCurrentUser(cluster: string): Promise<string> {
  const { status } = await call<SelfReview>({ verb: "create", cluster, kind: "SelfSubjectReview", spec: {} });
  return status?.userInfo?.username ?? "";
}
