import type { Page } from 'playwright-core'

/** An error message that tries to put markup and a command into the page. */
export const hostile = '<img src=x onerror=alert(1)> run `instar peer reset`'
const greeter = (body: string): string => `
import { defineClass, defineContract, query } from '@instar/simulator-runtime'
import * as z from 'zod'
export const contract = defineContract('Greeter', { greet: query(z.tuple([]), z.string()) })
export default defineClass(contract, class { async greet() { ${body} } })`
/** The source files of four releases of a greeting service, by file name. */
export const files = {
  'first.ts': greeter(`return 'hello'`),
  'good.ts': greeter(`console.log('<b>greeted</b>'); return 'hi'`),
  'slow.ts': greeter(`return 'hey'`),
  'bad.ts': greeter(`throw new Error('${hostile}')`)
}

/** Waits until an element shows this text. */
export async function sees(page: Page, selector: string, hasText: string | RegExp): Promise<void> {
  await page
    .locator(selector, { hasText })
    .first()
    .waitFor()
    .catch(async (cause: unknown) => {
      throw new Error(`The page shows: ${await page.locator('body').innerText()}`, { cause })
    })
}

/** Presses buttons with the keyboard. */
export async function press(page: Page, ...names: readonly string[]): Promise<void> {
  for (const name of names) await page.getByRole('button', { name, exact: true }).press('Enter')
}
