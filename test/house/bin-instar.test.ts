import { spawnSync } from 'node:child_process'
import { chmodSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { needs } from '../fixtures/needs.js'
import { createFolderWithFiles, repository } from './run-script.js'

/** Runs `bin/instar` on a machine that has only a shell and no libraries. `node` is the script that stands in for Node. */
function runOnBareMachine(node: string) {
  const folder = createFolderWithFiles({
    'bin/instar': readFileSync(join(repository, 'bin/instar'), 'utf8'),
    'node_modules/.bin/node': `#!/bin/sh\n${node}\n`,
    'packages/cli/dist/main.js': ''
  })
  chmodSync(join(folder, 'node_modules/.bin/node'), 0o755)
  const programs = ['sh', 'dirname', 'readlink'].flatMap(name => ['--ro-bind', '/bin/busybox', `/bin/${name}`])
  const command = ['--ro-bind', folder, '/instar', '/bin/sh', '/instar/bin/instar']
  return spawnSync('bwrap', [...programs, '--proc', '/proc', ...command], { encoding: 'utf8' })
}

test('bin/instar says how to install libatomic, but only if Node misses it', needs('bubblewrap', 'busybox'), () => {
  expect(runOnBareMachine('echo "error while loading shared libraries: libatomic.so.1" >&2; exit 127')).toMatchObject({
    status: 1,
    stderr: expect.stringContaining('apt install libatomic1') as string
  })
  expect(runOnBareMachine('echo started')).toMatchObject({ status: 0, stdout: 'started\n', stderr: '' })
})
