import { once } from 'node:events'
import { mkdtemp, rm } from 'node:fs/promises'
import { createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { isKilledProcessError } from '@instar/driver'
import { expect, it, onTestFinished } from 'vitest'
import { needs } from '../../../../test/fixtures/needs.js'
import { rehearse } from './rehearsed-writer.js'

const agree = `const [a, b] = ['{data}', '{media}'].map(each => fs.statSync(each + '/log').size)
  if (a - b !== 0 && a - b !== 1) throw new Error('the copy mixes two moments')`

it(
  'copies the data folder and a volume at one moment, while the program keeps writing',
  needs('bubblewrap'),
  async () => {
    const { result, runner } = await rehearse(['{node}', '-e', agree])
    expect(result).toMatchObject({ ok: true, report: { files: 2 } })
    expect(result).not.toHaveProperty('report.unrehearsed')
    expect(await runner.check()).toBeUndefined()
  }
)

it.for([
  ['kill -KILL $$', true],
  ['exit 1', false]
] as const)('reports whether a failed migration was killed: %s', needs('bubblewrap'), async ([script, isKilled]) => {
  const { result } = await rehearse(['sh', '-c', script])
  expect(result.ok ? 'passed' : [result.error.code, isKilledProcessError(result.error)]).toEqual([
    'TransformFailed',
    isKilled
  ])
})

it(
  'R23: a migration that needs a mounted socket does not reach it, and has no verdict',
  needs('bubblewrap'),
  async () => {
    const folder = await mkdtemp(join(tmpdir(), 'instar-mount-'))
    const server = createServer(socket => socket.end()).listen(join(folder, 'db'))
    onTestFinished(() => once(server.close(), 'close').then(() => rm(folder, { recursive: true })))
    const values = { 'mount.db': `${folder}/db:/run/db` }
    const { result } = await rehearse(['{node}', '-e', `net.connect('/run/db')`], { values })
    expect(result.ok && [result.report.unrehearsed?.result, result.report.doubt]).toEqual([
      expect.stringContaining("without the machine's sockets"),
      'writesOutside'
    ])
  }
)

it.for([
  ['a download', `fetch('https://example.invalid/')`],
  ['a connection to an address', `net.connect(80, '192.0.2.1')`]
])('is inconclusive if the migration needs the network for %s, and says so', needs('bubblewrap'), async ([, code]) => {
  const { result } = await rehearse(['{node}', '-e', code!])
  expect(result).toMatchObject({
    ok: true,
    report: { doubt: 'noNetwork', unrehearsed: { result: expect.stringMatching(/needs the network.*exit code 1/) } }
  })
})
