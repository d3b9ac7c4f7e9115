import { spawnSync } from 'node:child_process'
import { hash } from 'node:crypto'
import { mkdir, mkdtemp, readFile, rm, symlink, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { describe, expect, it, onTestFinished } from 'vitest'

const launchers = {
  'this release': join(import.meta.dirname, '../bin/launcher.sh'),
  '0.2.0': join(import.meta.dirname, 'launcher-0.2.0.sh')
}

/** Prepares a data directory in which shell commands play the releases. `launch` returns each start, and the launcher's exit code. */
async function prepare(launcher: string, installed: string, delivered: Record<string, string>) {
  const data = await mkdtemp(join(tmpdir(), 'instar launcher-'))
  onTestFinished(() => rm(data, { recursive: true, maxRetries: 3 }))
  const write = (path: string, commands: string) =>
    writeFile(join(data, path), `#!/bin/sh\necho $INSTAR_RUNS_AS $INSTAR_OPTIONS\n${commands}\n`, { mode: 0o755 })
  await mkdir(join(data, 'launcher'))
  await write('installed', installed)
  for (const [role, commands] of Object.entries(delivered)) {
    await mkdir(join(data, `bundles/${role}/files/bin`), { recursive: true })
    await write(`bundles/${role}/files/bin/instar`, commands)
    await writeFile(join(data, 'launcher', role), `${role} 120\n`)
  }
  function launch() {
    const options = { cwd: data, env: { ...process.env, INSTAR_OPTIONS: '{}' }, encoding: 'utf8' } as const
    const { stdout, status } = spawnSync('sh', [launcher, data, 'sh', 'installed'], options)
    return [...stdout.trim().split('\n'), status]
  }
  return { data, launch }
}

// No update replaces an installed launcher. If the copy changed, the tests would no longer run the launcher that users have.
it('keeps the launcher of 0.2.0 as it was released', async () => {
  expect(hash('sha256', await readFile(launchers['0.2.0']))).toBe(
    'db0d58aad6cc6392cd77dd1ca89ecd577c10f760bcb71017ce9e4910fdf68247'
  )
})

describe.each(Object.entries(launchers))('the launcher of %s', (_, launcher) => {
  const prepareTrial = (candidate: string, installed: string) => prepare(launcher, installed, { candidate })

  it("keeps the operator's options when a candidate crashes, and gives it no third attempt", async () => {
    const { launch } = await prepareTrial('exit 1', 'exit 0')
    expect(launch()).toEqual(['candidate {}', 'candidate {}', 'installed {}', 0])
    expect(launch()).toEqual(['installed {}', 0])
  })

  it('does not repeat the options after an orderly restart', async () => {
    const { launch } = await prepareTrial('rm launcher/candidate; exit 75', 'exit 4')
    expect(launch()).toEqual(['candidate {}', 'installed', 4])
  })

  it('does not blame the candidate for options that both releases refuse', async () => {
    const { launch } = await prepareTrial('exit 2', 'exit 2')
    expect(launch().at(-1)).toBe(2)
    expect(launch()[0]).toBe('candidate {}')
  })

  it('starts the previous release if the disk is too full to count an attempt', async () => {
    const { data, launch } = await prepareTrial('exit 1', 'exit 0')
    await symlink('/dev/full', join(data, 'launcher/attempts'))
    expect(launch()).toEqual(['installed {}', 0])
  })

  it('does not count an interrupted start as a crash', async () => {
    const { launch } = await prepareTrial('kill $INSTAR_LAUNCHER; exec sleep 60', 'exit 1')
    for (let i = 0; i < 3; i++) expect(launch()).toEqual(['candidate {}', 0])
  })
})

describe('a committed release that ends with an error', () => {
  const tell = 'cat launcher/starting'
  const twice = ['current {}', 'current {}']

  it.each<[string, Record<string, string>, unknown[]]>([
    ['gives way to the installed release', { current: 'exit 1' }, [...twice, 'installed {}', 'fallback', 0]],
    [
      'gives way to the previous release',
      { current: 'exit 1', previous: tell },
      [...twice, 'current {}', 'fallback', 0]
    ],
    [
      'gives way to the installed release if the previous one fails too',
      { current: 'exit 1', previous: 'exit 1' },
      [...twice, 'current {}', 'installed {}', 'fallback', 0]
    ],
    ['stays if it had started', { current: 'rm launcher/starting; exit 1' }, ['current {}', 1]],
    ['stays if an option is wrong', { current: 'exit 2' }, ['current {}', 2]],
    ['stays if its start is interrupted', { current: 'kill $INSTAR_LAUNCHER; exec sleep 60' }, ['current {}', 0]]
  ])('%s', async (_, delivered, expected) => {
    const { launch } = await prepare(launchers['this release'], tell, delivered)
    expect(launch()).toEqual(expected)
  })

  it('is tried again at the next start if no earlier release can read the data', async () => {
    const { launch } = await prepare(launchers['this release'], 'exit 1', { current: 'exit 1' })
    for (let i = 0; i < 2; i++) expect(launch()).toEqual([...twice, 'installed {}', 1])
  })
})
