import { expect, test } from 'vitest'
import { parseFaults } from '../../src/engine/faults.js'

function deathsOf(text: string): string[] {
  const deaths: string[] = []
  let at = ''
  const kill = (who: string): boolean => deaths.push(who === 'peer' ? at : `${at}, ${who}`) > 0
  const faults = parseFaults(text, { kill, print: () => undefined })
  const phases = ['preparing', 'transforming'] as const
  for (const version of [2, 3]) {
    for (const phase of phases) {
      const persist = { effect: 'persist', entries: [{ type: 'phase', version, chainId: '', phase }] } as const
      at = `before ${phase}@${version}`
      faults?.before(persist)
      at = `after ${phase}@${version}`
      faults?.after(persist)
    }
  }
  return deaths
}

test('kills the peer before or after a phase, of one version or of all', () => {
  expect(deathsOf('')).toEqual([])
  expect(deathsOf('kill:after:transforming')).toEqual(['after transforming@2', 'after transforming@3'])
  expect(deathsOf('kill:before:preparing@3,kill:after:transforming@2')).toEqual([
    'after transforming@2',
    'before preparing@3'
  ])
  expect(deathsOf('kill-all:after:transforming@2')).toEqual(['after transforming@2, all'])
  expect(deathsOf('kill-hosts:before:preparing'), 'only once, because the peer goes on').toEqual([
    'before preparing@2, hosts'
  ])
})

test('kills the hosts at a stage of a switch, if there are any', () => {
  const deaths: string[] = []
  let hosts = 0
  const kill = (who: string): boolean => who !== 'hosts' || (hosts > 0 && deaths.push(who) > 0)
  const faults = parseFaults('kill-hosts:before:stage-transforming', { kill, print: () => undefined })!
  const hear = (stage: 'holding' | 'transforming') => faults.filter({ fact: 'switchStage', id: 1, stage })
  hear('transforming')
  hosts = 1
  hear('holding')
  expect(deaths).toEqual([])
  expect(hear('transforming'), 'the peer still gets the fact').toHaveLength(1)
  hear('transforming')
  expect(deaths, 'once').toEqual(['hosts'])
})

test('delays all inputs during a phase until a version or an order becomes trusted, and delivers that input first', () => {
  const printed: string[] = []
  const faults = parseFaults('hold:draining@2', { kill: () => false, print: line => printed.push(line) })!
  const halt = { fact: 'halt', version: 2, unload: false, reason: '' } as const
  const tick = { fact: 'tick' } as const
  const synced = { fact: 'synced', peer: 'another' } as const
  faults.afterStep(() => 'preparing')
  expect(faults.filter(tick)).toEqual([tick])
  faults.afterStep(version => (version === 2 ? 'draining' : undefined))
  expect([tick, synced].map(fact => faults.filter(fact))).toEqual([[], []])
  expect(faults.filter(halt)).toEqual([halt, tick, synced])
  faults.afterStep(() => 'draining')
  expect(faults.filter(tick), 'once').toEqual([tick])
  expect(printed).toEqual(['hold:draining@2 takes effect'])
})

test('accepts a host fault together with a peer fault', () => {
  const faults = parseFaults('kill:after:running,kill-host:after:command:12')
  expect(faults?.hostDiesAfterCommand).toBe(12)
  expect(parseFaults('kill:after:running')?.hostDiesAfterCommand).toBeUndefined()
})

test.each([
  'kill',
  'kill:during:running',
  'kill:after:',
  'kill-host:after:command:0',
  'kill-host:after:commit:1',
  'kill:after:stage-closed',
  'hold:draining'
])('refuses %s', text => {
  expect(() => parseFaults(text)).toThrow(`INSTAR_FAULTS contains "${text}"`)
})
