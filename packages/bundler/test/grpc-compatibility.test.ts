import { expect, it } from 'vitest'
import { describeGrpcMethodChange, type GrpcMethodSummary, summarizeGrpcMethod } from '../src/grpc-compatibility.js'
import { loadProtoPair, protoPairs } from './proto-pairs.js'

it.for(protoPairs)('judges in syntax %s: %s', pair => {
  const [old, next] = loadProtoPair(pair)
  const change = describeGrpcMethodChange(summarizeGrpcMethod(old), summarizeGrpcMethod(next), 'incompatible')
  expect(change).toEqual(pair[2] === '' ? undefined : expect.stringContaining(pair[2]))
})

it('gives a translator the number of a value that a closed enum lacks', () => {
  const fields = 'optional E one = 1; repeated E list = 2; map<string, E> named = 3;'
  const [old, next] = loadProtoPair([2, `message A { ${fields} } enum E { X = 0; <<|Y = 7;>> }`, ''])
  const bytes = next.request.encode({ one: 'Y', list: ['X', 'Y'], named: { a: 'Y' } })
  expect(old.request.decode(bytes)).toEqual({ one: 7, list: ['X', 7], named: { a: 7 } })
  expect(old.request.encode(old.request.decode(bytes))).toEqual(bytes)
})

it('finds no change from a bundle of 0.3.0, which knows no defaults', () => {
  const facts = summarizeGrpcMethod(loadProtoPair([2, 'message A { optional int32 n = 1 [default = 5]; }', ''])[0])
  const text = JSON.stringify(facts, (key, value: unknown) =>
    /^(default|encoding|isClosed)$/.test(key) ? undefined : value
  )
  expect(describeGrpcMethodChange(JSON.parse(text) as GrpcMethodSummary, facts, 'all')).toBeUndefined()
})
