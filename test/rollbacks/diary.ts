// One real peer that runs the diary service, and an HTTP caller. Each test starts its own peer.

import { mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createLocalNetwork, runInstar, type LocalNetwork, type LocalPeer } from '@instar/cli/testing'
import { expect, onTestFinished } from 'vitest'
import { fixtureModule } from '../fixtures/modules.js'

export let network: LocalNetwork
export let peer: LocalPeer
export const pollOptions = { timeout: 60_000 }

async function start(kind: string, place: { directory?: string; adopt?: string } = {}): Promise<void> {
  network = await createLocalNetwork({ ...place, classes: [fixtureModule(`diary/${kind}-first`)] })
  peer = network.addPeer('one')
  await peer.start({ words: ['--allow-programs', '--http', '0'] })
  await untilServing()
}

export const untilServing = () => peer.until('serves', ({ served }) => served !== undefined)
export const untilPhase = (phase: string) =>
  peer.until(`is ${phase}`, ({ versions }) => versions.at(-1)?.phase === phase)
export const read = async () => (await fetch(`${peer.httpUrl}/text`)).json()

/** Appends text to the diary. */
export async function add(text: string): Promise<void> {
  expect((await fetch(`${peer.httpUrl}/text`, { method: 'POST', body: JSON.stringify(text) })).ok).toBe(true)
}

/** Runs a command that must succeed, and returns its output. */
export async function instar(...words: string[]): Promise<string> {
  const { code, out, err } = await runInstar([...words, '--data', peer.dataDirectory])
  expect(code, err).toBe(0)
  return out
}

/** Starts the program on an existing folder whose data contains that folder's absolute path. Returns that folder. */
export async function adoptDiary(files: Record<string, string> = {}): Promise<string> {
  const directory = await mkdtemp(join(tmpdir(), 'instar-'))
  onTestFinished(() => rm(directory, { recursive: true, force: true }))
  const adopt = join(directory, 'existing')
  await mkdir(adopt)
  for (const [name, text] of Object.entries({ home: adopt, text: 'old ', ...files }))
    await writeFile(join(adopt, name), text)
  await start('program', { directory, adopt })
  return adopt
}

/** Publishes a release of the program. By default, it waits for an approval, and stays on trial. */
export function release(name: string, options: Partial<Parameters<LocalNetwork['upgrade']>[1]> = {}) {
  const modules = [fixtureModule(`diary/program-${name}`)]
  return network.upgrade(peer, { modules, schedule: 'manual', stable: '1h', ...options })
}

export const untilRehearsed = () =>
  peer.until('has rehearsed', ({ versions }) => versions.at(-1)?.rehearsed !== undefined)
export const showProposal = () => instar('proposal', 'show', join(network.directory, 'upgrade-1/proposal.json'))

async function listSetAsidePaths(): Promise<string[]> {
  return (await instar('status')).match(/(?<=data of version 2 is kept in )[^;]+/g) ?? []
}

/** Fails a trial twice, and asserts that the peer keeps the data of both attempts. */
export async function expectKeptAside(kind: 'managed' | 'program'): Promise<void> {
  await start(kind)
  await add('old ')
  const modules = [fixtureModule(`diary/${kind}-fragile`)]
  await network.upgrade(peer, { modules, back: 'copy', stable: '1h', health: 'probe:check/1s' })
  for (const attempt of [1, 2]) {
    if (attempt === 2) await instar('resume', '--local', '2')
    await untilPhase('trial')
    await add(`poison ${attempt}`)
    await untilPhase('rolledBack')
    expect(await read()).toBe('old ')
  }
  await peer.kill()
  await peer.start()
  await untilServing()
  await instar('peer', 'policy', 'old-states', '0s', '1GiB')
  await expect.poll(listSetAsidePaths, pollOptions).toHaveLength(2)
  expect(await instar('peer', 'gc')).toContain('writes of version 2 that were set aside')

  const paths = await listSetAsidePaths()
  const texts = await Promise.all(paths.map(path => readFile(kind === 'managed' ? path : join(path, 'text'), 'utf8')))
  expect(texts.sort()).toEqual([expect.stringContaining('old poison 1'), expect.stringContaining('old poison 2')])
  for (const path of paths) await rm(path, { recursive: true })
  expect(await listSetAsidePaths()).toEqual([])
  expect(await read()).toBe('old ')
}
