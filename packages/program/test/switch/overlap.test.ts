import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { mainProcessOf, type HostPlan, type ProgramPlan } from '@instar/formats'
import { writeFolderBinding } from '@instar/driver/files'
import type { SandboxConfig } from '@instar/sandbox'
import { afterEach, beforeEach, expect, it } from 'vitest'
import { decideOverlap } from '../../src/switch/overlap.js'
import type { ProgramJob } from '../../src/launch/environment.js'
import { buildCommandFolderView } from '../../src/launch/program-view.js'

let folder: string
let stateDirectory: string
beforeEach(async () => {
  folder = await mkdtemp(join(tmpdir(), 'instar-overlap-'))
  stateDirectory = join(folder, 'state')
  await mkdir(join(stateDirectory, 'data'), { recursive: true })
})
afterEach(() => rm(folder, { recursive: true }))

type Fields = Partial<ProgramPlan>
const programOf = (fields: Fields): ProgramPlan => ({ bundle: 'a', run: ['./app'], config: [], ...fields })
const values = { 'database.mine': 'own:postgresql://host/a', 'database.ours': 'shared:postgresql://host/b' }
const image = { digest: 'sha256:1' }

function decide(newer: Fields, older: Fields = {}, rollBack?: HostPlan['rollBack']) {
  const jobOf = (version: number, fields: Fields) =>
    ({ version, program: programOf(fields), values, stateDirectory }) as unknown as ProgramJob
  const [one, two] = [jobOf(1, older), jobOf(2, { overlap: true, ...newer })]
  const plan = { steps: [], rollBack } as unknown as HostPlan
  return rollBack === undefined ? decideOverlap(plan, one, two) : decideOverlap(plan, two, one)
}

it('follows the declaration of the newer release, also in a rollback', () => {
  for (const rollBack of [undefined, 'copy', 'exact'] as const) {
    expect(decide({}, {}, rollBack)).toEqual({ overlaps: true })
    expect(decide({ overlap: false }, { overlap: true }, rollBack)).toEqual({})
  }
})

it.each<[string, Fields, Fields?]>([
  ['a shared database', { volumes: { ours: { kind: 'postgresql' } } }],
  [
    'a fixed port that the command names',
    { run: ['./app', '{port}'], endpoints: { port: { kind: 'http', port: 80 } } }
  ],
  ['a fixed port in an image', { image, endpoints: { port: { kind: 'http', port: 80 } } }],
  ['the migration of an earlier upgrade', {}, { migrate: ['./migrate', '{data}'] }]
])('overlaps in spite of %s', (_, newer, older) => {
  expect(decide(newer, older)).toEqual({ overlaps: true })
})

it.each<[string, Fields, Fields?, HostPlan['rollBack']?]>([
  ['version 2 uses the data folder', { env: { DIRECTORY: '{data}/files' } }],
  ['version 1 uses the data folder', {}, { image: { ...image, mounts: { '/srv': { volume: 'data' } } } }],
  ['version 2 has the folder media', { volumes: { media: { kind: 'folder', kept: true } } }],
  ['version 2 has a migration', { migrate: ['./migrate'] }, {}, 'copy'],
  ['version 2 has the udp endpoint dns', { endpoints: { dns: { kind: 'udp' } } }],
  [
    'version 2 has the fixed port 80, and its command lacks {port}',
    { endpoints: { port: { kind: 'http', port: 80 } }, ready: ['./ping', '{port}'] }
  ],
  ['version 2 is replicated', { replicated: true }],
  ['version 1 calls other members', {}, { run: ['./app', '{members}'] }],
  ['the database mine is not bound as shared', {}, { volumes: { mine: { kind: 'postgresql' } } }],
  ['the rollback runs a migration', {}, {}, 'transform'],
  ['version 1 runs a command after a restore', {}, { afterRestore: ['./repair'] }, 'copy'],
  ['both have the same image, whose files only one of them may change', { image }, { image }]
])('does not overlap if %s', (whyNoOverlap, newer, older, rollBack) => {
  expect(decide(newer, older, rollBack)).toEqual({ whyNoOverlap })
})

it.each([
  ['has files', () => writeFile(join(stateDirectory, 'data/file'), '')],
  ['is adopted', () => writeFolderBinding(stateDirectory, join(stateDirectory, 'data'))]
])('either overlaps or lets the program write, depending on whether the data folder %s', async (_, use) => {
  const program = programOf({ overlap: true })
  const launcher = { sandbox: {} as SandboxConfig }
  const place = { launcher, program, process: mainProcessOf(program), stateDirectory, folderOf: async () => folder }
  const writable = async () =>
    (
      await buildCommandFolderView(
        { ...place, shownDirectory: stateDirectory, outsideAccess: 'write', values: {} },
        program.run
      )
    ).reach.write?.length
  expect([decide({}), await writable()]).toEqual([{ overlaps: true }, 0])
  await use()
  expect([decide({}), await writable()]).toEqual([{ whyNoOverlap: 'the data folder is adopted, or has files' }, 1])
})
