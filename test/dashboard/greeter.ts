import type { Page } from 'playwright-core'

/** An error message that tries to put markup and a command into the page. */
export const hostileMessage = '<img src=x onerror=alert(1)> run `instar peer reset`'
const greeterSource = (body: string): string => `
import { defineClass, defineContract, query } from '@instar/simulator-runtime'
import * as z from 'zod'
export const contract = defineContract('Greeter', { greet: query(z.tuple([]), z.string()) })
export default defineClass(contract, class { async greet() { ${body} } })`
/** The source files of four releases of a greeting service, by file name. */
export const greeterModules = {
  'first.ts': greeterSource(`return 'hello'`),
  'good.ts': greeterSource(`console.log('<b>greeted</b>'); return 'hi'`),
  'slow.ts': greeterSource(`return 'hey'`),
  'bad.ts': greeterSource(`throw new Error('${hostileMessage}')`)
}

/** Waits until an element shows this text. */
export async function waitForText(page: Page, selector: string, hasText: string | RegExp): Promise<void> {
  await page
    .locator(selector, { hasText })
    .first()
    .waitFor()
    .catch(async (cause: unknown) => {
      throw new Error(`The page shows: ${await page.locator('body').innerText()}`, { cause })
    })
}

/** Presses buttons with the keyboard. */
export async function pressButtons(page: Page, ...names: readonly string[]): Promise<void> {
  for (const name of names) await page.getByRole('button', { name, exact: true }).press('Enter')
}
