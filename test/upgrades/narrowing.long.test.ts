// One author updates zod and then narrows a type, at a real peer. Each test continues where the test before it ended.

import { mkdir, mkdtemp, symlink, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { runCliCaptured } from '@instar/cli'
import { LocalNetwork } from '@instar/cli/testing'
import { afterAll, beforeAll, expect, test } from 'vitest'

const home = await mkdtemp(join(tmpdir(), 'instar-narrowing-'))
const project = join(home, 'project')
const network = new LocalNetwork(home)
const peer = network.addPeer('ada')
const release = 'release app.ts --probation 0s --stable 1s --yes'

async function instar(line: string, code = 0): Promise<string> {
  const env = { INSTAR_DATA: peer.dataDirectory, INSTAR_KEYS: network.keysDirectory }
  const ran = await runCliCaptured(line.split(' '), { cwd: project, env })
  expect(ran.code, `${line}\n${ran.out}${ran.err}`).toBe(code)
  return (ran.out + ran.err).replace(/\s+/g, ' ')
}

function writeClass(library: string, type: string): Promise<void> {
  return writeFile(
    join(project, 'app.ts'),
    `import { defineClass, defineContract, query } from '@instar/simulator-runtime'
    import { z } from '${library}'
    const contract = defineContract('Echo', {
      say: query(z.tuple([${type}]), z.string().nullable()),
      at: query(z.tuple([z.iso.datetime()]), z.void())
    })
    export default defineClass(contract, class { say(text: string) { return text } at() {} })`
  )
}

beforeAll(async () => {
  await mkdir(project)
  await symlink(join(import.meta.dirname, '../../node_modules'), join(home, 'node_modules'))
  await writeClass('zod-4.3', 'z.string().max(9)')
  await instar('network create --class app.ts --no-passphrase')
  await peer.start()
  await peer.until('serves', ({ served }) => served !== undefined)
})
afterAll(() => network.stop())

test('an update of zod is refused only for the method whose values it refuses, and the message shows one', async () => {
  await writeClass('zod', 'z.string().max(9)')
  expect(await instar(release, 2)).toMatch(/ at\(0\) now refuses "2026-01-31T12:30Z".* add --narrows at $/)
})

test('the declared update is a patch, and a co-signer sees its narrowing', async () => {
  await instar('upgrade build app.ts --narrows at --no-check')
  expect(await instar('proposal show upgrade/proposal.json')).toMatch(/Narrows: at.*check: SKIPPED/)
  const plan = await instar(`${release} --narrows at`)
  expect(plan).toMatch(/Risks: ! The release narrows at:.* now refuses "2026-01-31T12:30Z".*Version 2 is committed/)
})

test('a revert needs no declaration', async () => {
  await writeClass('zod', 'z.string().max(9).refine(text => text !== "a")')
  await instar(`${release} --narrows say`)
  await instar('revert --probation 0s --stable 1s --yes')
  expect(await instar('call say a')).toMatch(/^'?a'? /)
})

test('after a lower limit, the peer serves both contracts, and refuses long values of old callers', async () => {
  await writeClass('zod', 'z.string().max(3)')
  expect(await instar(release, 2)).toMatch(/say\(0\) has a lower maximum.* add --narrows say $/)
  expect(await instar(`${release} --narrows say`)).toContain('Checked: no lost data')
  for (const version of [1, 5]) expect(await instar(`call say abc --at-version ${version}`)).toContain('abc')
  expect(await instar('call say abcd --at-version 1', 4)).toContain('Disallowed')
})
