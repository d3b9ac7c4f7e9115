import { writeFile } from 'node:fs/promises'
import type { Page } from 'playwright-core'
import { expect, test } from 'vitest'
import { launchChromium } from '../dashboard/browser.js'
import { needs } from '../fixtures/needs.js'
import { AuthorWorkspace, quickReleaseOptions } from '../fixtures/releases.js'

const release = (name: string): Record<string, string> => ({
  [`${name}/board.ts`]: `import { defineClass, defineContract, query } from '@instar/simulator-runtime'
    import * as z from 'zod'
    const contract = defineContract('Board', { ${name}: query(z.tuple([]), z.int()) })
    export default defineClass(contract, class { ${name}() { return 1 } }, { assets: './public' })`,
  [`${name}/public/index.html`]: '<!doctype html><script type="module" src="./app.ts"></script>',
  [`${name}/public/app.ts`]:
    "Object.assign(window, { load: (url: string) => import(url), lazy: () => import('./lazy.ts') })",
  [`${name}/public/lazy.ts`]: `export default '${name}' as string`,
  [`${name}/public/chart.js`]: `export default '${name}'`
})

const upgrade = `import { defineUpgrade } from '@instar/simulator-runtime'
  import one from '../one/board.ts'
  import two from '../two/board.ts'
  export default defineUpgrade({ from: one.contract, to: two, transform() {} })`

let loads = 0
/** Lets each tab import a module. The query bypasses all caches. */
const importIn = (tabs: Page[], url = './chart.js') =>
  Promise.all(tabs.map(tab => tab.evaluate(`load('${url}?${loads++}').then(each => each.default, () => 'refused')`)))

test('each open tab gets the scripts of its own release, until that release is halted', needs('chromium'), async () => {
  const author = await AuthorWorkspace.with({
    ...release('one'),
    ...release('two'),
    'upgrades/up.ts': upgrade,
    'package.json': '{}'
  })
  const [[peer], browser] = await Promise.all([author.start('--class one/board.ts', 1), launchChromium()])
  const address = new URL(peer.httpUrl)
  const profile = await browser.newContext()
  const tabs: Page[] = []
  async function openTab(path: string): Promise<void> {
    const tab = await profile.newPage()
    await tab.goto(address.origin + path)
    tabs.push(tab)
  }
  const runs = (version: number) => peer.until(`runs version ${version}`, ({ running }) => running.version === version)
  await openTab('/')

  await writeFile(author.path('one/public/chart.js'), "export default 'patched'")
  await author.succeed(`release one/board.ts ${quickReleaseOptions}`)
  await openTab('/one')
  expect(await importIn(tabs)).toEqual(['one', 'patched'])

  await author.succeed('release upgrades/up.ts --yes --probation 0s --stable 1h --no-wait')
  expect(await author.succeed('proposal show 3 upgrades/up.ts')).toContain('with the assets in two/public')
  await runs(3)
  await openTab('/cards/7')
  expect(await importIn(tabs)).toEqual(['one', 'patched', 'two'])

  await author.succeed('halt --local 3 --yes')
  await runs(2)
  await peer.stop()
  await peer.start({ words: ['--http', address.host] })
  await openTab('/')
  expect(await importIn(tabs, '/chart.js')).toEqual(['one', 'patched', 'refused', 'patched'])
  const chunks = await Promise.all(tabs.map(tab => tab.evaluate("lazy().then(each => each.default, () => 'refused')")))
  expect(chunks).toEqual(['one', 'one', 'refused', 'one'])

  await author.succeed('halt --local 1')
  expect(await importIn(tabs)).toEqual(['refused', 'patched', 'refused', 'patched'])
  await author.succeed('resume --local 1')
  expect(await importIn(tabs)).toEqual(['one', 'patched', 'refused', 'patched'])
  await author.succeed('halt 1 --yes')
  await expect.poll(() => importIn(tabs), { timeout: 30_000 }).toEqual(['refused', 'patched', 'refused', 'patched'])
})
