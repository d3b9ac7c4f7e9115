import { describe, expect, it } from 'vitest'
import {
  assertCalledContractsAreServed,
  findLowestServedVersion,
  listCallerWarnings
} from '../../src/draft/affected-callers.js'
import {
  containing,
  createLog,
  direct,
  firstVersion,
  patch,
  peerAt,
  programRelease,
  silent,
  twin,
  type VersionSpec
} from '../builders.js'

const shopAt = (version: number) => ({ className: 'Shop', version })
/** Code for a class that calls the contract which `Shop` has at this version. */
const calling = (version: number, newClass = 'Mail'): VersionSpec => ({ newClass, calls: [shopAt(version)] })
const genesis: VersionSpec = { classes: [firstVersion, calling(1)] }
const serving = (low: number) => peerAt(2, { peer: `from-${low}`, served: [low, 2] })

it('finds the lowest version that a member of the class serves, or else version 1', () => {
  const log = createLog(genesis, twin('b'))
  expect(findLowestServedVersion(log, 'Shop', [serving(2), { ...serving(1), class: 'Mail' }])).toBe(2)
  for (const peers of [[], [serving(2), serving(1)], [peerAt(2)]])
    expect(findLowestServedVersion(log, 'Shop', peers)).toBe(1)
})

describe('a release is refused', () => {
  it('if all reachable receivers have retired a called contract', () => {
    const log = createLog(genesis, twin('b'), calling(1))
    expect(() => assertCalledContractsAreServed(log, [serving(2), silent(serving(1))])).toThrow(
      'Mail calls the contract of Shop from version 1, which is retired'
    )
    for (const peers of [[], [serving(1), serving(2)]])
      expect(() => assertCalledContractsAreServed(log, peers)).not.toThrow()
    expect(() => assertCalledContractsAreServed(createLog(genesis, patch, calling(1)), [serving(2)])).not.toThrow()
  })

  it('if no simulation object serves a called contract', () => {
    expect(() =>
      assertCalledContractsAreServed(createLog(genesis, { classes: [{ contract: 'b' }, calling(1)] }), [])
    ).toThrow('peers cannot serve at version 2')
  })

  it('if a program cannot reach the members that it calls', () => {
    expect(() =>
      assertCalledContractsAreServed(createLog(firstVersion, { ...programRelease, ...calling(1) }), [])
    ).toThrow('The program Mail declares `calls`, but gets no addresses')
  })
})

describe('the plan', () => {
  const dated = { retirement: { quietMs: 0, notAfter: '2031-01-01T00:00:00.000Z' } }
  const mendsTwin = { simulations: [{ version: 2 }] }
  const mailTwin = { ...twin('b'), ...calling(1) }
  const warn = (later: VersionSpec[], lows = [1]) => listCallerWarnings(createLog(genesis, ...later), lows.map(serving))

  it.each<[string, VersionSpec[], number[]?]>([
    [
      'The class Mail calls the contract of Shop from version 1. The --retire-by of version 2 makes these calls fail from 2031',
      [{ ...twin('b'), ...dated }]
    ],
    ['The --retire-by of version 3 makes these calls fail', [direct('b'), dated]],
    [
      'cannot serve at version 2. These calls fail until you release a Mail that calls the current contract.',
      [{ contract: 'b' }]
    ],
    ['These peers have retired it, and refuse the calls: …from-2.', [twin('b'), calling(1)], [1, 2]],
    [
      'The old Mail calls the contract of Shop from version 1, but the new Mail declares no contract',
      [{ newClass: 'Mail', calls: [{ className: 'Mail', version: 1 }] }]
    ],
    ['its twin does not declare', [mailTwin]],
    ['Pass the old class as `from`', [direct('b'), { ...mailTwin, simulationCalls: [shopAt(2)] }]],
    ['Callers of Shop at version 1, including Mail, do not get this patch', [twin('b'), patch]],
    ['at version 1 do not get this patch', [twin('b'), calling(2), patch]],
    ['at the versions 1 to 2, including Mail and Bank,', [calling(1, 'Bank'), twin('b'), patch]],
    ['at the versions 1 to 2, including Mail,', [direct('b'), twin('c'), patch]],
    ['at version 2 do not get this patch', [direct('b'), twin('c'), patch], [2]],
    ['a twin serves them with code of version 3', [twin('b'), mendsTwin, patch]]
  ])('warns: %s', (words, later, lows = [1]) => {
    expect(warn(later, lows)).toEqual([containing(words)])
  })

  it('names the callers of each twin separately', () => {
    expect(warn([twin('b'), twin('c'), patch])).toEqual(
      ['at version 2 do not', 'at version 1, including Mail,'].map(containing)
    )
  })

  it.each<[string, VersionSpec[], number[]?]>([
    ['the caller moves to the new contract', [{ classes: [{ ...twin('b'), ...dated }, calling(2)] }]],
    ['a patch mends the twin too', [twin('b'), mendsTwin]],
    ['a simulation object passes its calls on to the patch', [direct('b'), patch]],
    ['the twin is retired', [twin('b'), calling(2), patch], [2]],
    ['a twin follows a twin', [twin('b'), twin('c')]],
    ['a twin declares the old calls', [{ ...mailTwin, simulationCalls: [shopAt(1)] }]],
    ['the class turns its calls off', [{ newClass: 'Mail' }]],
    ['the release adds a class', [calling(1, 'Bank')]]
  ])('has no warning if %s', (_, later, lows = [1]) => {
    expect(warn(later, lows)).toEqual([])
  })

  it.each<[string, VersionSpec, string[]]>([
    [
      '{members}',
      { contract: 'b', past: 'direct' },
      ['no `future`. During the roll-out, the calls of new members to old ones fail']
    ],
    [
      '{members.port}',
      { contract: 'b', future: 'direct' },
      ['no `past`. During the roll-out, the calls of old members to new ones fail']
    ],
    ['{members}', direct('b'), []],
    ['{members}', patch, []],
    ['{members.raft}', { contract: 'b' }, []],
    ['{members.admin}', { contract: 'b' }, []],
    ['{port}', { contract: 'b' }, []]
  ])('of a program with %s and %j has the warnings %j', (word, upgrade, warnings) => {
    const endpoints = { port: { kind: 'grpc' }, raft: { kind: 'tcp' }, admin: { kind: 'http' } } as const
    const log = createLog({ program: { run: ['shop', word], endpoints } }, upgrade)
    expect(listCallerWarnings(log, [])).toEqual(warnings.map(containing))
  })
})
