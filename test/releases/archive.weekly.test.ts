import { glob, mkdir, readFile, symlink, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { instarVersion } from '@instar/formats'
import { expect, test } from 'vitest'
import { createHome, run } from './home.js'
import { clone, Installation } from './installation.js'

/** Turns an installation into a later release, whose descriptors have a new field. */
async function makeNewer(folder: string): Promise<void> {
  for await (const file of glob(join(folder, 'packages/*/{package.json,dist/bundled/*js}'))) {
    const text = (await readFile(file, 'utf8'))
      .replaceAll('\\\n', '')
      .replace(/(instarVersion=\s*|"version": )"[\d.]+"/, '$1"99.0.0"')
      .replace(/runtime:\s*(defaultRuntimeRequirement|(\w+)\(\s*\)\s*\.\s*regex)/g, (found, _, string?: string) =>
        string === undefined ? `novelty:"new",${found}` : `novelty:${string}().optional(),${found}`
      )
    await writeFile(file, text)
  }
}

test('the archive runs without Node or npm, and its update is blamed on no peer and no version', async () => {
  const home = await createHome()
  const packed = await run('node', [join(clone, 'scripts/pack.mjs'), 'server'], {
    env: { ...process.env, INIT_CWD: home }
  })
  await run('tar', ['-xzf', packed.stdout.trim()], { cwd: home })
  await mkdir(join(home, 'path'))
  for (const tool of ['dirname', 'readlink', 'bwrap']) await symlink(`/usr/bin/${tool}`, join(home, 'path', tool))
  const archive = new Installation(join(home, 'instar'), home, { PATH: join(home, 'path') })
  const current = new Installation(clone, home)
  const reports = (peer: string, words: string) =>
    current.until(peer, `says "${words}"`, ({ problems }) => problems.join().includes(words))
  await archive.create('one')
  await current.start('two', await archive.run('one', 'ticket', '--keys', 'keys'))
  await archive.call('one', 'add', '5')

  await makeNewer(join(home, 'instar'))
  await expect(archive.run('one', 'status')).rejects.toThrow(
    `runs Instar ${instarVersion}, but this command belongs to Instar 99.0.0: restart this peer`
  )
  await reports('one', 'restart this peer')
  await current.release('two', 2)
  await current.until('one', 'postpones the release', ({ versions }) =>
    versions.some(({ reason }) => reason?.includes('restart this peer'))
  )
  await archive.run('one', 'peer', 'stop')
  await archive.start('one')
  await archive.committed('one', 2)
  await current.committed('two', 2)
  expect(await current.run('one', 'status')).toContain('instar 99.0.0')
  await current.until('two', 'sees the update', ({ peers }) => peers[0]?.instar === '99.0.0')
  expect(await current.run('two', 'status')).toMatch(/INSTAR[^]*\bone .* 99\.0\.0/)

  // The only other member cannot read the release, so it cannot keep a copy of the code.
  await expect(archive.release('one', 3)).rejects.toThrow('Version 3 is published, but no other member has its bundle')
  await reports('two', 'cannot read the newest signed documents of the network: update Instar here')
  expect(await current.call('two', 'total', '--peer', 'one')).toBe(5)
  expect(await current.run('two', 'log')).not.toContain('banned')
  await archive.run('two', 'peer', 'stop')
  await archive.start('two')
  await archive.committed('two', 3)

  await current.run('two', 'peer', 'stop')
  await expect(current.start('two')).rejects.toThrow(/Instar 99\.0\.0 has used .* update Instar/)
}, 1_200_000)
