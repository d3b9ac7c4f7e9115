// Runs the board example on two real peers, upgrades one, and photographs a tab of each. Writes both tabs side by side to docs/images/, in
// light and in dark. Needs `chromium` on the PATH, and looks best with the font Inter. `npm run screenshots` runs this script.

import { execFileSync } from 'node:child_process'
import { dirname, join } from 'node:path'
import { DevProcess } from '@instar/cli/testing'
import { chromium } from 'playwright-core'

const root = dirname(import.meta.dirname)
const tasks = ['Book the room', 'Invite speakers', 'Design the poster', 'Order pizza', 'Print name tags']
const frameStyle = `
  body { display: flex; gap: 16px; width: max-content; margin: 0; font: 12px Inter, system-ui }
  figure { margin: 0; overflow: hidden; border: 1px solid #8886; border-radius: 12px; color-scheme: light dark }
  figcaption { padding: 9px; text-align: center; background: light-dark(#e9eaf2, #242634); color: light-dark(#555, #bbb) }
  img { display: block; height: 430px }`

const executablePath = execFileSync('sh', ['-c', 'command -v chromium'], { encoding: 'utf8' }).trim()
const browser = await chromium.launch({ executablePath, args: ['--disable-gpu'] })
const context = await browser.newContext({ deviceScaleFactor: 1.5 })
const dev = new DevProcess(['v1/app.ts', 'add-columns.ts', '--peers', '2'], join(root, 'packages/examples/src/board'))
try {
  const { peers } = await dev.next('ready')
  await dev.next('upgraded', '2u')
  const list = await signUp(peers[0].http, 'Ada', 440)
  const board = await signUp(peers[1].http, 'Ben', 680)
  for (const task of tasks) {
    await list.locator('form:not([aria-busy=true])').getByLabel('New task').fill(task)
    await list.keyboard.press('Enter')
  }
  await list.getByRole('checkbox', { name: tasks[0] }).click()
  await board.locator('.done li').waitFor()
  for (const task of tasks.slice(1, 3)) {
    await board.getByLabel(`Move ${task} to Doing`).click()
    await list.getByLabel(`Pause ${task}`).waitFor()
  }
  for (const colorScheme of ['light', 'dark']) await shoot([list, board], colorScheme)
} finally {
  await Promise.all([browser.close(), dev.stop()])
}

async function signUp(url, name, width) {
  const page = await context.newPage()
  await page.setViewportSize({ width, height: 430 })
  await page.goto(url)
  await page.getByLabel('Name').fill(name)
  await page.getByLabel('Password').fill('correct horse')
  await page.getByText('Sign up').click()
  return page
}

async function shoot(tabs, colorScheme) {
  let html = `<!doctype html><style>${frameStyle}</style>`
  for (const tab of tabs) {
    await tab.emulateMedia({ colorScheme })
    // No control should have the focus or the pointer.
    await tab.mouse.click(1, 1)
    const source = `data:image/png;base64,${(await tab.screenshot()).toString('base64')}`
    html += `<figure><figcaption>${new URL(tab.url()).host}</figcaption><img src="${source}"></figure>`
  }
  const frame = await context.newPage()
  const path = join(root, 'docs/images', `board-${colorScheme}.png`)
  await frame.emulateMedia({ colorScheme })
  await frame.setContent(html)
  await frame.locator('body').screenshot({ path, omitBackground: true })
  console.log(path)
}
