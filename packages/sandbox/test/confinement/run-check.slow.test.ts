import { mkdtemp, readdir, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { describe, expect, it, onTestFinished } from 'vitest'
import { runConfinedCheck } from '../../src/confinement/index.js'

/** How an attempt ends, the version whose code runs then, and a fault that it reports before. */
type Script = readonly [end: string, version?: number, fault?: string]

async function check(...attempts: readonly Script[]) {
  const folder = await mkdtemp(join(tmpdir(), 'instar-check-'))
  onTestFinished(() => rm(folder, { recursive: true }))
  const result = await runConfinedCheck<{ fault?: string }>({
    module: fileURLToPath(new URL('scripted-check.mjs', import.meta.url)),
    package: fileURLToPath(new URL('../..', import.meta.url)),
    read: [],
    write: folder,
    request: { folder, attempts },
    isFailure: report => report.fault !== undefined,
    hangTimeoutMs: attempts.some(([end]) => end === 'loop' || end === 'wait') ? 3000 : undefined
  })
  return { ...result, attempts: (await readdir(folder)).length }
}

describe('a confined check', () => {
  it.for<[string, Script[], object]>([
    ['passes at the retry if its process was killed once', [['kill', 2], ['pass']], { kind: 'pass', attempts: 2 }],
    ['is retried even if it was killed in the old code', [['kill', 1], ['pass']], { kind: 'pass', attempts: 2 }],
    [
      'has no verdict if it is killed in both versions',
      [
        ['kill', 2],
        ['kill', 1]
      ],
      { kind: 'undecided' }
    ],
    [
      'has no verdict if the new code throws twice',
      [['throw', 2]],
      { kind: 'undecided', cause: 'it ended with an error: planted', attempts: 2 }
    ],
    [
      'has no verdict if the new code hangs twice',
      [
        ['loop', 2],
        ['wait', 2]
      ],
      { kind: 'undecided', cause: expect.stringMatching(/no progress for .*, in put$/) as string, attempts: 2 }
    ],
    ['does not apply if the old code hangs', [['wait', 1]], { kind: 'inapplicable', brokenMethod: 'put', attempts: 1 }],
    ['does not apply if the old code throws twice', [['throw', 1]], { kind: 'inapplicable', attempts: 2 }],
    ['does not apply if it says so', [['inapplicable']], { kind: 'inapplicable', cause: 'it is a program' }],
    [
      'keeps its fault if the old code then hangs',
      [['loop', 1, 'lost']],
      { kind: 'failure', report: { fault: 'lost' } }
    ],
    ['keeps its fault if it is then killed', [['kill', 2, 'lost']], { kind: 'failure', attempts: 1 }]
  ])('%s', async ([, attempts, expected]) => {
    expect(await check(...attempts)).toMatchObject(expected)
  })
})
