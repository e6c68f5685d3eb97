/** The state of a VM on its page in the console, found by markup and names instead of by wording. */
import type { Locator, Page } from "playwright-core";

export const locateProtected = (page: Page): Locator => page.locator(".tw-head .tw-state .tw-mark--good");

/** The page's header, when the VM is unprotected and `node` is the first node that its summary names. */
export const locateRunningAlone = (page: Page, node: string): Locator =>
  page
    .locator(".tw-head", { has: page.locator(".tw-state :is(.tw-mark--pending, .tw-mark--needsAttention)") })
    .locator(".tw-head__sentence", { hasText: new RegExp(`^((?!node-).)*${node}`) });
