// Takes twelve real peers through a good and a bad release of the chat example, and photographs the dashboard. Writes the pictures of the
// documentation to docs/images/, and all views in light, in dark and on a phone to .cache/screenshots/. Needs `chromium` on the PATH, and
// looks best with the font Inter.
//
//   npm run screenshots [-- --keep]      With --keep, the network runs until Ctrl-C, for work on the page.

import { execFileSync } from 'node:child_process'
import { once } from 'node:events'
import { copyFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { runCliCaptured } from '@instar/cli'
import { serveDashboard } from '@instar/dashboard'
import { createLocalNetwork } from '@instar/cli/testing'
import { chromium } from 'playwright-core'

const root = dirname(import.meta.dirname)
const source = name => join(root, 'packages/examples/src/chat/service', `${name}.ts`)
const picture = name => join(root, '.cache/screenshots', `${name}.png`)
const names = 'berlin austin dublin kyoto lagos lima lisbon nairobi oslo perth seoul toronto'.split(' ')
const looks = { light: [1208, 'light'], dark: [1208, 'dark'], phone: [390, 'light'] }

const executablePath = execFileSync('sh', ['-c', 'command -v chromium'], { encoding: 'utf8' }).trim()
const browser = await chromium.launch({ executablePath, args: ['--disable-gpu'], handleSIGINT: false })
const page = await browser.newPage({ deviceScaleFactor: 1.5, locale: 'en-GB' })
const network = await createLocalNetwork({ classes: [source('rooms')] })
const peers = names.map(name => network.addPeer(name))
let [home] = peers
let dashboard
try {
  for (const peer of peers) await peer.start({ words: ['--name', peer.name] })
  await goodRelease()
  await badRelease()
  for (const name of ['roll-out-light', 'roll-out-dark', 'bad-release-light', 'timeline-light'])
    copyFileSync(picture(name), join(root, 'docs/images', `${name}.png`))
  if (process.argv.includes('--keep')) {
    console.log(dashboard.url)
    await once(process, 'SIGINT')
  }
} finally {
  await Promise.all([browser.close(), dashboard?.close(), network.stop()])
}

async function goodRelease() {
  await release('threads', 'Threads', 'Rooms get threads. Old clients see the thread "general".', '15s')
  // A peer of the last wave still shows its buttons.
  const last = (await until(({ states }) => states.trial > 0)).peers.findLast(each => each.state === 'waiting')
  home = peers.find(each => each.id === last.peer)
  dashboard = await serveDashboard({ dataDirectory: home.dataDirectory })
  await page.goto(dashboard.url)
  await until(({ states }) => states.committed >= 6 && states.trial >= 3)
  await shoot('roll-out', '')
  await until(({ outcome }) => outcome === 'complete')
  await shoot('timeline', 'releases/2')
}

async function badRelease() {
  await release('readable-links', 'Readable links', 'Shows links without percent signs.', '1h')
  const [first] = (await until(({ states }) => states.trial > 0)).peers
  // A trial ignores errors that only one caller gets.
  const post = ({ control }) =>
    control.call({ peer: first.peer, method: 'postToThread', args: ['lobby', 'general', '100% sure'], timeoutMs: 5000 })
  await until(async ({ outcome }) => outcome === 'paused' || void (await Promise.allSettled(peers.map(post))))
  await until(({ peers: [failed] }) => failed.running === 2)
  await peers
    .find(each => each !== home)
    .control.call({ peer: home.id, version: 1, method: 'read', args: ['lobby'], timeoutMs: 30_000 })
  await shoot('bad-release', '')
  await shoot('bad-timeline', 'releases/3', () => page.locator('summary').first().click())
  await shoot('peer', `peers/${home.id}`)
  for (const view of ['releases', 'peers', 'trust']) await shoot(view, view)
}

async function release(module, title, notes, stable) {
  const env = { INSTAR_DATA: home.dataDirectory, INSTAR_KEYS: network.keysDirectory }
  const options = `--yes --no-wait --probation 1s --stable ${stable}`.split(' ')
  const words = ['release', source(module), '--title', title, '--notes', notes, ...options]
  const { code, err } = await runCliCaptured(words, { cwd: network.directory, env })
  if (code !== 0) throw new Error(err)
}

async function until(isReached) {
  for (const endMs = Date.now() + 300_000; ; await pause(500)) {
    const rollOut = await home.control.rollOut()
    if (await isReached(rollOut)) return rollOut
    if (Date.now() > endMs) throw new Error(`The roll-out does not go on: ${rollOut.summary}`)
  }
}

async function shoot(name, view, prepare) {
  await page.goto(new URL(`#/${view}`, dashboard.url).href)
  await page.reload({ waitUntil: 'networkidle' })
  await prepare?.()
  for (const [look, [width, colorScheme]] of Object.entries(looks)) {
    await page.setViewportSize({ width, height: 500 })
    await page.emulateMedia({ colorScheme })
    await page.screenshot({ path: picture(`${name}-${look}`), fullPage: true })
  }
  console.log(picture(`${name}-*`))
}
