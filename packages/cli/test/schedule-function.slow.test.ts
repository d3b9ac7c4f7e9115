import { appendFile, cp, mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { readGenesisSeed } from '@instar/node/control'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { buildSchedule } from '../src/authoring/build-schedule.js'
import { startFakePeer, type FakePeer } from './fake-peer.js'
import { runInstarInProcess } from './in-process.js'

const example = (name: string): string => join(import.meta.dirname, `../../examples/src/int-set/${name}.ts`)
const source = `import { wait } from '@instar/scheduler'\nexport default ({ self }) => wait(self.labels.region.trim())`
const instar = (words: string, ...more: string[]) => runInstarInProcess(folder, [...words.split(' '), ...more])

let folder: string
let peer: FakePeer
let built: { readonly bundles: readonly string[]; readonly hints: readonly string[] }

beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), 'instar-function-'))
  await writeFile(join(folder, 'mine.ts'), source)
  await instar('network create --keys keys --no-passphrase --class', example('v1'))
  const seed = (await readGenesisSeed(join(folder, '.instar')))!
  peer = await startFakePeer(join(folder, '.instar'), seed.network)
  await peer.submit(seed)
  const { out } = await instar('upgrade build --json --title Two --schedule', 'mine.ts and manual', example('v2-twin'))
  built = JSON.parse(out) as typeof built
})
afterAll(async () => {
  await peer.close()
  await rm(folder, { recursive: true })
})

it.each([
  ['a class', 'network create --data other --keys other-keys --no-passphrase --class absent.ts'],
  ['an upgrade', 'upgrade build --title Two absent.ts'],
  ['a scheduling function', `upgrade build --title Two --schedule absent.ts ${example('v2-twin')}`]
])('the missing module of %s is a wrong argument', async (_, words) => {
  expect(await instar(words)).toMatchObject({ code: 2, err: expect.stringContaining('absent.ts') as string })
})

it('the build warns about a function that fails for a peer without labels', () => {
  expect(built.hints.join()).toMatch(/mine\.ts failed in a test call.*TypeError.*\(line 2\)/)
})

it.each([
  ['async () => true', 'Promise'],
  ['() => true', 'returned true'],
  ['() => { for (;;); }', 'did not end']
])('the build warns about the function `%s`', async (code, error) => {
  await writeFile(join(folder, 'failing.ts'), `export default ${code}`)
  const { hints } = await buildSchedule(
    { type: 'module', path: 'failing.ts' },
    { cwd: folder, now: () => Date.UTC(2026, 0) }
  )
  expect(hints.join()).toContain(error)
})

it.each(['show', 'sign --keys keys --dry-run'])('proposal %s shows the code of the function', async words => {
  const { out } = await instar(`proposal ${words} upgrade/proposal.json`)
  expect(out).toContain(`(mine.mjs in bundle ${built.bundles[1]}), and when each peer's operator approves`)
  expect(out).toContain('   2 | var mine_default = ({ self }) => wait(self.labels.region.trim());')
})

it('signers are told if the code next to the proposal was changed or is missing', async () => {
  await cp(join(folder, 'upgrade'), join(folder, 'copy'), { recursive: true })
  await appendFile(join(folder, 'copy/bundles', built.bundles[1]!, 'files/mine.mjs'), '// harmless')
  expect((await instar('proposal show copy/proposal.json')).err).toContain('does not match its manifest')
  await rm(join(folder, 'copy/bundles'), { recursive: true })
  expect((await instar('proposal show copy/proposal.json')).out).toContain('mine.mjs cannot be shown')
})

it('proposal show succeeds only with the unchanged source of the function', async () => {
  const verify = async (...modules: string[]): Promise<string> => {
    const { code, out } = await instar('proposal show upgrade/proposal.json', example('v2-twin'), ...modules)
    return `${code} ${out}`
  }
  expect(await verify('mine.ts')).toMatch(/^0 .*matches mine\.ts/s)
  expect(await verify()).toMatch(/^1 .*mine\.mjs.*NOT compared/s)
  await writeFile(join(folder, 'mine.ts'), source.replace('region', 'ring'))
  expect(await verify('mine.ts')).toMatch(/^1 .*does NOT match mine\.ts/s)
})
