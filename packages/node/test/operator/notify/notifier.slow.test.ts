import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createPeerState } from '@instar/core'
import { defaultPolicy, defaultTiming, type Timing } from '@instar/formats'
import { expect, it, onTestFinished } from 'vitest'
import { ProblemDebouncer, type ReportedEvents } from '../../../src/operator/notify/notifications.js'
import { Notifier } from '../../../src/operator/notify/notifier.js'

const nothingReported = (): ReportedEvents => ({ committed: {}, versions: {}, problems: {} })

/** Returns a folder whose file has the events `a` and `b` in its queue. */
function withQueue() {
  const folder = mkdtempSync(join(tmpdir(), 'instar-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  const path = join(folder, 'events.json')
  const queue = ['a', 'b'].map(id => ({ id, at: '', event: 'failed', text: id }))
  writeFileSync(path, JSON.stringify({ reported: nothingReported(), queue, attempts: 0, missed: 0 }))
  async function start(command: string, timing: Partial<Timing> = {}): Promise<Notifier> {
    const state = createPeerState({
      peer: 'p',
      className: undefined,
      groups: [],
      labels: {},
      instar: '0.3.0',
      alone: true,
      archive: false,
      namedPeers: new Set<string>(),
      policy: defaultPolicy,
      timing: { ...defaultTiming, retryMinMs: 1, retryMaxMs: 1, ...timing }
    })
    const ignore = (): void => undefined
    const notifier = new Notifier({
      command: `cd ${folder}; ${command}`,
      path,
      network: 'n',
      log: { warn: ignore },
      state: () => state,
      problems: () => [],
      onChange: ignore
    })
    onTestFinished(() => notifier.stop())
    await notifier.start()
    return notifier
  }
  const got = (): unknown[] =>
    (existsSync(join(folder, 'got')) ? readFileSync(join(folder, 'got'), 'utf8').split('\n') : [])
      .filter(Boolean)
      .map(line => JSON.parse(line) as unknown)
  return { start, got }
}
const patiently = { timeout: 20_000 }

it('ends a hanging command, reports that, and sends its events once after a restart', async () => {
  const { start, got } = withQueue()
  const hanging = await start('sleep 600', { loadMs: 50, retryMinMs: 100, retryMaxMs: 100 })
  await expect.poll(() => hanging.problem, patiently).toContain('has not ended within')
  await hanging.stop()
  await start('cat >> got')
  await expect.poll(got, patiently).toMatchObject([{ id: 'a', missed: 0 }, { id: 'b' }])
})

it('gives up an event that always fails, and counts it in the next one', async () => {
  const { start, got } = withQueue()
  const notifier = await start(`grep '"id":"b"' >> got`)
  await expect.poll(got, patiently).toMatchObject([{ id: 'b', missed: 1 }])
  await expect.poll(() => notifier.problem).toBeUndefined()
})

it('reports a problem once, although its figures change and it has a short gap', () => {
  const [news, reported] = [new ProblemDebouncer({ beginMs: 2, endMs: 3 }), nothingReported()]
  const clock = (words: string) => [{ code: 'clock', text: `The clock is ${words} ahead: set it.` }]
  const lists = [
    [{ code: 'other', text: 'A moment.' }],
    clock('5 s'),
    clock('6 s'),
    clock('1 min 7 s'),
    [],
    clock('2 min'),
    [],
    [],
    [],
    []
  ]
  const events = lists.flatMap((problems, ms) =>
    news.collectNotifications(problems, reported, ms).map(({ event }) => `${ms} ${event}`)
  )
  expect(events).toEqual(['3 problemBegan', '9 problemEnded'])
})
