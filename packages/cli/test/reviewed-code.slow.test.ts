import { mkdirSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { createTemporaryFolder, readGenesisSeed } from '@instar/node/control'
import { expect, it, onTestFinished } from 'vitest'
import { startFakePeer } from './fake-peer.js'
import { runInstarInProcess } from './in-process.js'

const head = `import { defineContract, defineProgram, defineUpgrade, get, json } from '@instar/simulator-runtime'
const api = defineContract('Notes', { list: get('/notes', json()) })
const program = word => defineProgram(api, { files: 'app', run: ['./serve', word] })`
const upgradeOf = (word: string) => `${head}\nexport default defineUpgrade({ from: api, to: program('${word}') })`

it('a signer notices a module or a file that differs from the proposal', async () => {
  const folder = createTemporaryFolder('instar-review-')
  onTestFinished(() => rmSync(folder, { recursive: true }))
  const write = (path: string, text: string) => writeFileSync(join(folder, path), text, { mode: 0o755 })
  const instar = (line: string) => runInstarInProcess(folder, line.split(' '))
  mkdirSync(join(folder, 'app'))
  write('app/serve', 'code')
  write('first.ts', `${head}\nexport default program('first')`)
  write('notes.ts', upgradeOf('reviewed'))
  await instar('network create --keys keys --no-passphrase --class first.ts')
  const seed = (await readGenesisSeed(join(folder, '.instar')))!
  const peer = await startFakePeer(join(folder, '.instar'), seed.network)
  onTestFinished(() => peer.close())
  await peer.submit(seed)
  const built = await instar('upgrade build notes.ts --no-check -o out')
  expect(built.code, built.err).toBe(0)

  const compare = () => instar('proposal show out/proposal.json notes.ts app')
  expect(await compare()).toMatchObject({ code: 0 })
  write('app/serve', 'CODE')
  expect(await compare()).toMatchObject({ code: 1, out: expect.stringContaining('differs   serve') as string })
  write('app/serve', 'code')
  write('notes.ts', upgradeOf('changed'))
  expect(await compare()).toMatchObject({ code: 1 })

  const bundled = readdirSync(join(folder, 'out'), { recursive: true, encoding: 'utf8' })
  write(`out/${bundled.find(path => path.endsWith('files/serve'))}`, 'CODE')
  expect((await instar('proposal sign out/proposal.json --keys keys --yes')).err).toContain(
    'does not match its manifest'
  )
})
