import { gzipSync } from 'node:zlib'
import { CallError, parseTraceparent } from '@instar/formats'
import {
  decodeValue,
  encodeValue,
  frameGrpcMessage,
  InvalidInput,
  parseGrpcTimeout,
  parseServedContract,
  parseSessionName,
  readGrpcMessage
} from '@instar/simulator-runtime/codec'
import { parseResponseBody } from '../../../packages/driver/dist/replay/response-summary.js'
import { parseCounterOutputLine } from '../../../packages/program/dist/count/counter-output.js'
import { parseColumnHeads, parseScans, planScans } from '../../../packages/program/dist/count/server-profiles.js'
import {
  parseDatabaseNames,
  parseTableCatalog,
  parseTableCounts
} from '../../../packages/program/dist/count/server-tables.js'
import {
  createDeadLetterForUnreadableCall,
  decodeDeadLetter,
  encodeDeadLetter
} from '../../../packages/simulator-runtime/dist/outbox/dead-letter.js'
import { decodeOutboxCall, encodeOutboxCall } from '../../../packages/simulator-runtime/dist/outbox/outbox-call.js'
import { decodeTimer, encodeTimer } from '../../../packages/simulator-runtime/dist/timers/timer.js'
import type { Decoder } from '../decoder.js'
import { deriveBytes } from '../keys.js'

export function runtimeDecoders(): readonly Decoder[] {
  const isInvalid = (thrown: unknown) => thrown instanceof InvalidInput
  const values = [
    [1, -1, 1.5, 2 ** 40, 12345678901234567890n, null, undefined, true, 'text', 'ü'.repeat(40)],
    {
      a: [{ b: new Date(0) }, new Date(1.5e12)],
      bytes: deriveBytes('x'),
      'a longer key than fits a fixed one, to be sure': {}
    },
    [[[[[[]]]]]],
    'x'.repeat(300)
  ].map(value => encodeValue(value))
  const contract = {
    className: 'Set',
    version: 2,
    role: 'past',
    methods: [
      { name: 'insert', kind: 'command' },
      { name: 'size', kind: 'query', disallowed: 'it cannot be kept true' }
    ]
  }
  const send = encodeOutboxCall({
    session: 's',
    seq: 1,
    at: 5,
    peer: 'p',
    className: 'Set',
    version: 2,
    contractId: '0123456789abcdef',
    method: 'insert',
    args: encodeValue([1]),
    hops: 1,
    trail: 'Set.insert'
  })
  const times = { dueMs: 9, everyMs: 100, isDate: false, attempts: 0, nextMs: 9, writtenMs: 5 }
  const timer = encodeTimer({
    name: 'n',
    caller: 'timer of a',
    revision: 1,
    method: 'insert',
    args: encodeValue([1]),
    ...times
  })
  return [
    {
      name: 'gRPC message',
      covers: ['simulator-runtime:readGrpcMessage'],
      seeds: [frameGrpcMessage(deriveBytes('message')), frameGrpcMessage(gzipSync('message')).fill(1, 0, 1)],
      decode: bytes => readGrpcMessage(Buffer.from(bytes), 'gzip')
    },
    {
      name: 'replayed gRPC answer',
      covers: ['driver:parseResponseBody'],
      seeds: [Buffer.from('0a070a0374656110071a01781d0000803f', 'hex')],
      decode: bytes => parseResponseBody({ status: 200, contentType: 'application/grpc', body: Buffer.from(bytes) })
    },
    databaseClientOutput,
    {
      name: 'line of the counter',
      covers: ['program:parseCounterOutputLine'],
      seeds: [
        Buffer.from(
          '{"kind":"database","name":"data/app.db","stamp":"1","tables":[{"name":"a","rows":3,"parents":["b"],"columns":[]}]}'
        )
      ],
      decode: bytes => parseCounterOutputLine(Buffer.from(bytes).toString())
    },
    {
      name: 'traceparent',
      covers: ['formats:parseTraceparent'],
      seeds: [Buffer.from('00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01')],
      decode: bytes => parseTraceparent(Buffer.from(bytes).toString()),
      isRead: parsed => parsed !== undefined
    },
    {
      name: 'gRPC timeout',
      covers: ['simulator-runtime:parseGrpcTimeout'],
      seeds: [Buffer.from('1500m')],
      decode: bytes => parseGrpcTimeout(Buffer.from(bytes).toString()),
      isRead: ms => ms !== Infinity
    },
    {
      name: 'value',
      covers: ['simulator-runtime:decodeValue'],
      seeds: values,
      decode: decodeValue,
      mayThrow: isInvalid,
      isRead: () => true
    },
    {
      name: 'contract as served',
      covers: ['simulator-runtime:parseServedContract'],
      seeds: [encodeValue(contract)],
      decode: bytes => parseServedContract(decodeValue(bytes)),
      mayThrow: isInvalid
    },
    {
      name: 'name of a session',
      covers: ['simulator-runtime:parseSessionName'],
      seeds: [encodeValue(deriveBytes('session').toString('hex', 0, 16))],
      decode: bytes => parseSessionName(decodeValue(bytes)),
      mayThrow: thrown => isInvalid(thrown) || thrown instanceof CallError,
      isRead: () => true
    },
    { name: 'timer', covers: ['simulator-runtime:decodeTimer'], seeds: [timer], decode: decodeTimer },
    {
      name: 'dead letter',
      covers: ['simulator-runtime:decodeDeadLetter'],
      seeds: [encodeDeadLetter(createDeadLetterForUnreadableCall('o!1', 9, 5))],
      decode: decodeDeadLetter
    },
    { name: 'send that waits', covers: ['simulator-runtime:decodeOutboxCall'], seeds: [send], decode: decodeOutboxCall }
  ]
}

const databaseClientOutput: Decoder = {
  name: 'output of a database client',
  covers: [
    'program:parseTableCatalog',
    'program:parseTableCounts',
    'program:parseDatabaseNames',
    'program:parseColumnHeads',
    'program:parseScans',
    'program:parseLines'
  ],
  seeds: [
    '["shop"]\n',
    '["table","","a"]\n["column","","a","b","text"]\n["parent","","a","","c"]\n',
    '[3,2,1]\n',
    '[3,2,1,0]\n["a_","2"]\n',
    '[0,6,1,5]\n'
  ].map(each => Buffer.from(each)),
  decode: bytes => {
    const text = Buffer.from(bytes).toString()
    const table = { schema: '', name: 'a', columns: [{ name: 'b', kind: 'text' }], keys: [], parents: [], declared: [] }
    const head = { cells: 1, distinct: 1, commonest: 1, plain: 0, prefixes: [] }
    const scanned = parseScans(text, planScans([{ ...table.columns[0], table, filled: 1 }], [head], 8))
    const counts = parseTableCounts(text, [table])
    return counts ?? parseTableCatalog(text, []) ?? parseDatabaseNames(text) ?? parseColumnHeads(text) ?? scanned
  },
  isRead: result => result !== undefined
}
