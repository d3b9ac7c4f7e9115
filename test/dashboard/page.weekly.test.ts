import { expect, test } from 'vitest'
import { needs } from '../fixtures/needs.js'
import { AuthorWorkspace, quickReleaseOptions } from '../fixtures/releases.js'
import { openDashboard } from './browser.js'
import { greeterModules, pressButtons, waitForText } from './greeter.js'

test('the page keeps a failed trial, and drops an outdated question', needs('chromium'), async () => {
  const author = await AuthorWorkspace.with(greeterModules)
  const [home] = await author.start('--class first.ts', 1)
  const { page, errors } = await openDashboard(home)
  const health = '--health probe:greet/100ms/30s/3,on-failure:hold --stable 1h'
  await author.succeed(`release bad.ts --schedule manual --no-wait ${quickReleaseOptions} ${health}`)
  await waitForText(page, '.tile', 'waiting for its operator')

  await pressButtons(page, 'Approve')
  await waitForText(page, '.legend', '1 failed')
  await pressButtons(page, 'Keep…', 'Keep')
  await waitForText(page, '.legend', '1 trial')
  expect((await home.status()).versions.at(-1)?.trial?.remarks.join()).toContain('approved')

  await pressButtons(page, 'Roll back…')
  await waitForText(page, 'dialog', 'Roll back')
  await author.succeed(`revert ${quickReleaseOptions}`)
  await page.locator('dialog').waitFor({ state: 'detached' })
  expect(errors).toEqual([])
})
