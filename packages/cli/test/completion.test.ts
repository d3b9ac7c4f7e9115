import { execFile } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { expect, test } from 'vitest'
import { runCliCaptured } from '../src/run.js'

test.each([
  ['re', 'release revert resume restart'],
  ['--data peer me', 'member'],
  ['service token r', 'renew revoke'],
  ['halt 3 --lo', '--local'],
  ['peer stop --t', '--timeout'],
  ['release v2.ts --durability ', 'os disk'],
  ['release ', ''],
  ['peer --data ', ''],
  ['release gitea -- ./gitea --d', '']
])('completes "instar %s" with "%s"', async (line, offered) => {
  const { out } = await runCliCaptured(['__complete', ...line.split(' ')])
  expect(out.trim().replaceAll('\n', ' ')).toBe(offered)
})

test('the script for bash offers what the command answers', async () => {
  const entry = fileURLToPath(new URL('../bin/instar.js', import.meta.url))
  const script = `
    instar() { "${process.execPath}" "${entry}" "$@"; }
    eval "$(instar --completion bash)"
    COMP_WORDS=(instar peer st --json) COMP_CWORD=2
    _instar
    echo "\${COMPREPLY[*]}"`
  expect((await promisify(execFile)('bash', ['-c', script])).stdout).toBe('start stop\n')
})

test('refuses an unknown shell', async () => {
  expect(await runCliCaptured(['--completion', 'csh'])).toMatchObject({ code: 2, out: '' })
})
