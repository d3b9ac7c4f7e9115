import { toStoredTestResults, type JournalEntry } from '@instar/core'
import { defaultPolicy, defaultTiming, InstarError, type PeerConfig } from '@instar/formats'
import { pino } from 'pino'
import { expect, test } from 'vitest'
import { Engine, logEntry } from '../../src/engine/engine.js'

const config: PeerConfig = {
  peer: 'one',
  className: undefined,
  groups: [],
  labels: {},
  instar: '0.0.0',
  alone: true,
  namedPeers: new Set(),
  timing: defaultTiming,
  policy: defaultPolicy,
  archive: false
}

test('a caller gets an error while the journal cannot be written, and the entry is written later', async () => {
  const written: string[] = []
  let full = true
  const engine = new Engine({
    config,
    journal: {
      bytes: 0,
      async append(records) {
        if (full) throw new InstarError('DiskFull', 'The disk is full.')
        written.push(...records.map(each => each.type))
      },
      compact: async () => undefined
    },
    perform: () => undefined,
    onChange: () => undefined,
    wallMs: () => 0,
    monoMs: () => 0,
    log: pino({ enabled: false }),
    journalRetryMs: 1
  })
  engine.input({ fact: 'start', epoch: 1, entries: [], found: undefined, bundles: [] })
  engine.input({ fact: 'policy', set: { hold: true }, unset: [] })
  await expect(engine.waitUntilPersisted()).rejects.toMatchObject({
    code: 'DiskFull',
    message: expect.stringMatching(
      /^The peer has accepted the request, but a restart would lose it.* The disk is full\.$/
    ) as string
  })
  expect(engine.problem()).toMatch(/^the journal cannot be written/)
  full = false
  await engine.settled()
  expect(written).toEqual(['policy'])
  expect(engine.problem()).toBeUndefined()
  await expect(engine.waitUntilPersisted()).resolves.toBeUndefined()
  await engine.stop()
})

test('the core hears of a suspension before the first event that follows it', async () => {
  let monoMs = 0
  const engine = new Engine({
    config,
    journal: { bytes: 0, append: async () => undefined, compact: async () => undefined },
    perform: () => undefined,
    onChange: () => undefined,
    wallMs: () => 0,
    monoMs: () => monoMs,
    log: pino({ enabled: false })
  })
  engine.input({ fact: 'start', epoch: 1, entries: [], found: undefined, bundles: [] })
  engine.state.host.status = 'up'
  for (; monoMs <= 5000; monoMs += 1000) engine.beat()
  monoMs = 65_000
  engine.input({ fact: 'tick' })
  expect(engine.state.downtime.ms).toBe(60_000)
  await engine.stop()
})

test('the log omits the hint of a finding, because a hint quotes stored values', () => {
  const lines: string[] = []
  const findings = [{ check: 'rows', subject: 'options', result: 'lost rows', hint: 'name begins with alice' }] as const
  const results = toStoredTestResults({ count: { counted: {}, findings } })
  const entry = { type: 'rehearsed', version: 2, chainId: '', stateVersion: 1, ...results } as JournalEntry
  logEntry(pino({}, { write: line => lines.push(line) }), entry)
  expect(lines.join()).toContain('lost rows')
  expect(lines.join()).not.toContain('alice')
})
