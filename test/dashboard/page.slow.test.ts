import { once } from 'node:events'
import type { LocalPeer } from '@instar/cli/testing'
import type { Page } from 'playwright-core'
import { expect, test } from 'vitest'
import { needs } from '../fixtures/needs.js'
import { AuthorWorkspace, fetchJson, quickReleaseOptions } from '../fixtures/releases.js'
import { expectAccessible, openDashboard } from './browser.js'
import { greeterModules, hostileMessage, pressButtons, waitForText } from './greeter.js'

test('the page follows and steers a good and a bad release', needs('chromium'), async () => {
  const author = await AuthorWorkspace.with(greeterModules)
  const [home, ...others] = await author.start('--class first.ts', 3)
  const { page, errors, command } = await openDashboard(home)
  await waitForText(page, 'h1', 'Version 1 is committed at all 3 peers.')
  expect(page.url()).not.toContain('secret')

  await goodRelease(page, author, home, others)
  await otherViews(page, home, others[0]!)
  await rollBackByHand(page, author, home)
  await badRelease(page, author, home)
  expect(errors).toEqual([])

  // The history survives a restart of the peer, and the page needs no reload.
  await go(page, 'Releases', 'Friendlier')
  await page.locator('.steps li').first().waitFor({ state: 'attached' })
  const times = await page.locator('.steps time').allTextContents()
  await home.stop()
  await waitForText(page, '[role=alert]', 'The peer does not respond')
  await home.start()
  await waitForText(page, '.connection', 'Live from')
  await page.reload()
  await expect.poll(() => page.locator('.steps time').allTextContents(), patiently).toEqual(times)

  command.kill('SIGINT')
  expect(await once(command, 'exit')).toEqual([0, null])
  await waitForText(page, '[role=alert]', 'instar open still runs')
})

async function goodRelease(page: Page, author: AuthorWorkspace, home: LocalPeer, others: readonly LocalPeer[]) {
  await author.succeed(
    `release good.ts --title Friendlier --notes <i>kind</i> --schedule manual --no-wait ${quickReleaseOptions} --stable 1s`
  )
  await pressButtons(page, 'Hold')
  await home.until('holds', ({ versions }) => versions.at(-1)!.held)
  for (const peer of others) {
    await peer.until('knows the release', ({ newest }) => newest === 2)
    await peer.control.approve(2)
  }
  await waitForText(page, 'h1', 'committed at 2 of 3 peers')
  await waitForText(page, '.tile', 'peer-1 waiting for its operator')
  await expectAgreement(page, home)
  await expectAccessible(page)
  await pressButtons(page, 'Resume')
  await waitForText(page, '.card', /Notes<i>kind<\/i>Pause.*Rollback/)
  await pressButtons(page, 'Approve')
  await waitForText(page, 'h1', 'Version 2 is committed at all 3 peers.')

  await go(page, 'Timeline and notes')
  await waitForText(page, 'main', /<i>kind<\/i>Signed bykey \w{8}Schedulewhen each peer's operator approves/)
  await page.getByRole('img', { name: '0 at version 1, 3 at version 2' }).waitFor()
  await page.getByRole('searchbox').fill('peer-2')
  await page.locator('details:only-of-type summary').press('Enter')
  await expect
    .poll(() => page.locator('.steps b').allInnerTexts(), patiently)
    .toEqual(['download', 'waiting', 'pause', 'trial', 'committed'])
  await expectAccessible(page)
}

async function otherViews(page: Page, home: LocalPeer, other: LocalPeer) {
  await fetchJson(home, '/greet', undefined, 2)
  await other.control.call({ peer: home.id, version: 1, method: 'greet', args: [], timeoutMs: 30_000 })
  await go(page, 'Peers', 'peer-2')
  await waitForText(page, '.facts', other.id)
  await go(page, 'Peers')
  await waitForText(page, 'tbody', 'peer-3Greeterv2committed')
  await expectAccessible(page)
  await go(page, 'peer-1')
  await waitForText(page, 'pre', '<b>greeted</b>')
  await waitForText(page, 'section', /^Calls since the start.*v2100/)
  await waitForText(page, 'section', /^Callers of old versions.*peer-2v1/)
  await expectAccessible(page)
}

async function rollBackByHand(page: Page, author: AuthorWorkspace, home: LocalPeer) {
  await author.succeed(`release slow.ts --schedule at:1h --no-wait ${quickReleaseOptions} --stable 1h`)
  await go(page, 'Overview')
  // The roll-out begins in an hour, and each of its three waves takes another.
  await waitForText(page, 'main', 'expected to end in 4 h')
  await pressButtons(page, 'Upgrade now…', 'Upgrade now', 'Roll back…')
  await waitForText(page, 'dialog', 'No write is lost')
  await expectAccessible(page)
  await pressButtons(page, 'Cancel')
  await page.locator('dialog').waitFor({ state: 'detached' })
  expect((await home.control.rollOut()).states.trial).toBe(1)
  await pressButtons(page, 'Roll back…', 'Roll back')
  await home.until('rolls back', ({ running }) => running.version === 2)
  await pressButtons(page, 'Try again')
  await home.until('tries again', ({ running }) => running.version === 3)

  await author.succeed(`revert ${quickReleaseOptions}`)
  await go(page, 'Trust')
  await waitForText(page, 'tr', /the root document.*in \d+ d.*instar network renew/)
  await waitForText(page, 'section', /^Halts.*Version 3reverted by its authors/)
  await expectAccessible(page)
}

async function badRelease(page: Page, author: AuthorWorkspace, home: LocalPeer) {
  const canary = author.network.peers[1]!
  const health = '--health probe:greet/100ms/30s/3,replay:off --stable 1h'
  await author.succeed(`release bad.ts --schedule canary:${canary.id} --no-wait ${quickReleaseOptions} ${health}`)
  await go(page, 'Overview')
  await waitForText(page, 'h1', 'Version 4 has failed at peer-2, so its roll-out is paused.')
  await waitForText(page, '.waves > :first-child', /it missed 3 probes/)
  await waitForText(page, '[aria-label=Problems] code', 'instar revert')
  await expectAgreement(page, home)
  await expectAccessible(page)
  await pressButtons(page, 'Copy instar revert')
  await waitForText(page, 'button', 'Copied')
  expect(await page.evaluate('navigator.clipboard.readText()')).toBe('instar revert')

  await go(page, 'Timeline and notes')
  await page.getByRole('combobox').selectOption('failed')
  await page.locator('details:only-of-type summary').click()
  await waitForText(page, '.steps', /it missed 3 probes/)
  await pressButtons(page, 'Upgrade anyway…', 'Upgrade anyway')
  await waitForText(page, '.legend', '2 failed')
  // Only the failure of the page's own peer comes with the service's words.
  await go(page, 'Overview')
  await waitForText(page, '.waves', hostileMessage)
  expect(await page.locator('main img, .waves code:has-text("peer reset")').count()).toBe(0)
}

const patiently = { timeout: 60_000 }

async function expectAgreement(page: Page, { control }: LocalPeer): Promise<void> {
  const [{ peers }, names] = await Promise.all([control.rollOut(), control.names()])
  for (const { peer, state, wave } of peers)
    await waitForText(page, `.waves > :nth-child(${wave + 1})`, `${names[peer]} ${state}`)
  expect(await page.locator('.tile').count()).toBe(peers.length)
}

/** Follows links with the keyboard. */
async function go(page: Page, ...names: readonly string[]): Promise<void> {
  for (const name of names) {
    await page.getByRole('link', { name, exact: true }).press('Enter')
    await page.locator('main:focus').waitFor()
  }
}
