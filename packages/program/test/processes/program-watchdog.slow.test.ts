import { expect, it } from 'vitest'
import { ProgramWatchdog, type WatchedProcess } from '../../src/processes/program-watchdog.js'

const silent = () => Promise.resolve({ words: 'no answer', isSilent: true })

function create() {
  const problems: unknown[] = []
  const watchdog: ProgramWatchdog = new ProgramWatchdog({
    silenceMs: 12,
    onChange: () => problems.push(watchdog.problem)
  })
  /** Watches a program for up to 500 checks, far longer than the allowed silence. Returns the cause of its restart. */
  async function watch({ check = silent, ...given }: Partial<WatchedProcess> = {}) {
    const over = new AbortController()
    let cause: string | undefined
    let checks = 0
    const counting = () => {
      if (++checks === 500) over.abort()
      return check()
    }
    const restart = (text: string) => void (cause = text)
    await watchdog.watch(
      { version: 1, isReplicated: false, answers: () => 0, restart, check: counting, ...given },
      over.signal
    )
    over.abort()
    return cause
  }
  return { problems, watch }
}

it('allows twice the silence after each restart, until the program has recovered', async () => {
  const { watch } = create()
  for (const ms of [12, 24, 48, 96, 192, 192]) expect(await watch()).toContain(`no answer for ${ms} ms`)
  expect(await watch({ check: () => Promise.resolve(undefined) })).toBeUndefined()
  expect(await watch()).toContain('no answer for 12 ms')
})

it.for<[string, Partial<WatchedProcess>]>([
  ['is replicated', { isReplicated: true }],
  ['answers that it is not ready', { check: () => Promise.resolve({ words: '503', isSilent: false }) }],
  ['still answers its callers', { answers: () => performance.now() }]
])('only reports a program that %s', async ([, program]) => {
  const { watch, problems } = create()
  expect(await watch(program)).toBeUndefined()
  expect(problems).toEqual([expect.stringContaining('version 1 is not ready'), undefined])
})

it('ignores single misses, and checks that the peer could not run', async () => {
  const { watch, problems } = create()
  let checks = 0
  await watch({ check: () => (checks++ % 2 === 0 ? silent() : Promise.resolve(undefined)) })
  await watch({ check: () => Promise.reject(new Error('too many open files')) })
  expect(problems).toEqual([])
})
