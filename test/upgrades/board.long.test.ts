import { dirname } from 'node:path'
import { runCliCaptured } from '@instar/cli'
import { DevProcess } from '@instar/cli/testing'
import type { BrowserContext, Page } from 'playwright-core'
import { expect, onTestFinished, test } from 'vitest'
import { expectAccessible, launchChromium } from '../dashboard/browser.js'
import { exampleModule } from '../fixtures/modules.js'
import { needs } from '../fixtures/needs.js'

const hostile = '<img src=x onerror=alert(1)>'

test(
  "tabs of two versions see each other's edits through an upgrade, a kill and a rollback, without a reload",
  needs('chromium'),
  async () => {
    const words = 'v1/app.ts add-columns.ts --peers 2 --port 19000'.split(' ')
    const dev = new DevProcess(words, dirname(exampleModule('board/add-columns')))
    onTestFinished(async () => {
      await dev.stop()
    })
    const [{ peers }, browser] = await Promise.all([dev.next('ready'), launchChromium()])
    // Both tabs share one cookie jar.
    const context = await browser.newContext()
    context.setDefaultTimeout(60_000)
    const events = recordEvents(context)

    const list = await signUp(context, peers[0]!.http, 'Ada')
    await add(list, hostile)
    await dev.next('upgraded', '2u')
    const board = await signUp(context, peers[1]!.http, 'Ben')
    await seesCard(board, 'To do', hostile)
    await exchangeEdits(list, board, 'mixed')
    await dev.next('upgraded', '1u')
    await exchangeEdits(list, board, 'upgraded')

    // The key sends SIGKILL. Meanwhile one edit waits in the other peer's outbox, and one in the page's client.
    await dev.next('killed', '2k')
    await board.getByText('Reconnecting…').waitFor()
    await add(list, 'queued')
    await add(board, 'retried')
    await dev.next('started', '2s')
    await seesCard(board, 'To do', 'queued')
    await list.getByRole('checkbox', { name: 'retried' }).waitFor()

    await dev.next('rolledBack', '1r')
    await exchangeEdits(list, board, 'rolled back')

    // Unlike the key `r`, an operator's rollback takes version 2 out of service at that peer.
    const operate = async (command: string) =>
      expect(await runCliCaptured([...command.split(' '), '--data', peers[1]!.data])).toMatchObject({ code: 0 })
    await operate('halt --local 2 --yes')
    await board.getByRole('link', { name: 'Open the current version' }).waitFor()
    await expect.poll(async () => (await fetch(peers[1]!.http)).text(), { timeout: 60_000 }).toContain('Checklist')
    await add(list, 'missed')
    await operate('resume --local 2')
    await seesCard(board, 'To do', 'missed')
    await exchangeEdits(list, board, 'resumed')

    for (const page of [list, board]) {
      expect(await page.getByRole('listitem').count()).toBe(8)
      expect(await page.locator('main > p').allTextContents()).toEqual(['', ''])
      expect(await page.evaluate('document.cookie')).toBe('')
      await expectAccessible(page)
    }
    await list.getByRole('button', { name: 'Log out Ada' }).click()
    await list.getByLabel('Password').waitFor()
    await expectAccessible(list)
    expect(events).toEqual(peers.map(({ http }) => `loads ${http}/`))
  }
)

/** Collects each request for a document, each uncaught error and each dialog. */
function recordEvents(context: BrowserContext): readonly string[] {
  const events: string[] = []
  context.on('request', request => request.isNavigationRequest() && events.push(`loads ${request.url()}`))
  context.on('weberror', error => events.push(error.error().message))
  context.on('dialog', dialog => events.push(dialog.type()))
  return events
}

async function signUp(context: BrowserContext, url: string, name: string): Promise<Page> {
  const page = await context.newPage()
  await page.goto(url)
  await page.getByLabel('Name').fill(name)
  await page.getByLabel('Password').fill('correct horse')
  await page.getByRole('button', { name: 'Sign up' }).click()
  return page
}

async function add(page: Page, text: string): Promise<void> {
  const field = page.locator('form:not([aria-busy=true])').getByLabel('New task')
  await field.fill(text)
  await field.press('Enter')
}

function seesCard(board: Page, column: string, title: string): Promise<void> {
  return board.locator(`section:has(h2:text-is("${column}"))`).getByText(title, { exact: true }).waitFor()
}

/** Takes a new task through all columns. Each step needs the previous edit of the other tab. */
async function exchangeEdits(list: Page, board: Page, text: string): Promise<void> {
  await add(list, text)
  await board.getByRole('button', { name: `Move ${text} to Doing` }).click()
  await list.getByRole('button', { name: `Pause ${text}` }).waitFor()
  await list.getByRole('checkbox', { name: text }).press('Space')
  await seesCard(board, 'Done', text)
  await list.getByRole('checkbox', { name: text, checked: true }).and(list.locator(':focus')).waitFor()
}
