import { spawnSync } from 'node:child_process'
import { hash } from 'node:crypto'
import { mkdir, mkdtemp, readFile, rm, symlink, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, it, onTestFinished } from 'vitest'

const launcher = join(import.meta.dirname, '../bin/launcher.sh')

/** Prepares a trial in which shell commands play the two releases. `launch` returns each start, and the launcher's exit code. */
async function prepareTrial(candidate: string, installed: string) {
  const data = await mkdtemp(join(tmpdir(), 'instar launcher-'))
  onTestFinished(() => rm(data, { recursive: true, maxRetries: 3 }))
  for (const folder of ['launcher', 'bundles/new/files/bin']) await mkdir(join(data, folder), { recursive: true })
  for (const [path, commands] of Object.entries({ installed, 'bundles/new/files/bin/instar': candidate }))
    await writeFile(join(data, path), `#!/bin/sh\necho $INSTAR_RUNS_AS $INSTAR_OPTIONS\n${commands}\n`, { mode: 0o755 })
  await writeFile(join(data, 'launcher/candidate'), 'new 120\n')
  function launch() {
    const options = { cwd: data, env: { ...process.env, INSTAR_OPTIONS: '{}' }, encoding: 'utf8' } as const
    const { stdout, status } = spawnSync('sh', [launcher, data, 'sh', 'installed'], options)
    return [...stdout.trim().split('\n'), status]
  }
  return { data, launch }
}

// No update replaces an installed launcher. If this one changed, the tests would no longer run the launcher that users have.
it('is the launcher of 0.2.0', async () => {
  expect(hash('sha256', await readFile(launcher))).toBe(
    'db0d58aad6cc6392cd77dd1ca89ecd577c10f760bcb71017ce9e4910fdf68247'
  )
})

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
