import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { createInterface } from 'node:readline'
import { instarExecutablePath, type LocalPeer } from '@instar/cli/testing'
import axe from 'axe-core'
import { chromium, type Browser, type Page } from 'playwright-core'
import { expect, onTestFinished } from 'vitest'

/** Starts the machine's Chromium, and closes it after the test. */
export async function launchChromium(): Promise<Browser> {
  const executablePath = execFileSync('sh', ['-c', 'command -v chromium'], { encoding: 'utf8' }).trim()
  const browser = await chromium.launch({ executablePath, args: ['--no-proxy-server', '--disable-gpu'] })
  onTestFinished(() => browser.close())
  return browser
}

/** Runs `instar open` for a peer, and shows its address in Chromium. `errors` collects the errors of the browser's console. */
export async function openDashboard({ dataDirectory }: LocalPeer) {
  const args = [instarExecutablePath, 'open', '--json', '--data', dataDirectory]
  const command = spawn(process.execPath, args, { stdio: ['ignore', 'pipe', 'inherit'] })
  onTestFinished(() => void command.kill())
  const [line] = (await once(createInterface(command.stdout), 'line')) as [string]
  const browser = await launchChromium()
  const page = await browser.newPage({ permissions: ['clipboard-read', 'clipboard-write'] })
  const errors: string[] = []
  page.setDefaultTimeout(60_000)
  page.on('pageerror', ({ message }) => errors.push(message))
  page.on('console', message => message.type() === 'error' && errors.push(message.text()))
  await page.goto((JSON.parse(line) as { url: string }).url)
  return { page, errors, command }
}

/**
 * Checks the accessibility of the current page with axe, in dark mode at phone width and in light mode at desktop width. The page must not
 * scroll horizontally at either width.
 */
export async function expectAccessible(page: Page): Promise<void> {
  if (await page.evaluate('!window.axe')) await page.evaluate(axe.source)
  for (const [colorScheme, width] of [
    ['dark', 360],
    ['light', 1280]
  ] as const) {
    await page.emulateMedia({ colorScheme })
    await page.setViewportSize({ width, height: 800 })
    const { violations } = await page.evaluate<axe.AxeResults>(`axe.run({ resultTypes: ['violations'] })`)
    expect(violations.flatMap(({ nodes }) => nodes.map(each => `${each.html}: ${each.failureSummary}`))).toEqual([])
    expect(await page.evaluate('document.documentElement.scrollWidth')).toBe(width)
  }
}
