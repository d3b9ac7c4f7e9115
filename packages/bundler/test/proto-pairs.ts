// Test cases for compatibility checks: pairs of an old and a new `.proto` file. Each file has the method `shop.S/M`, which takes and
// returns the message `A`.

import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { GrpcMethod } from '@instar/simulator-runtime'
import { grpcMethods } from '@instar/simulator-runtime/protobuf'
import { onTestFinished } from 'vitest'
import { loadProto } from '../src/proto-modules.js'

/**
 * One test case.
 *
 * - `text` is the body of both files. `<<old|new>>` marks a place where they differ.
 * - `words` is a part of the message with which Instar rejects the change. It is empty if the change is compatible.
 * - `unlikeBuf` explains why `buf breaking`, with its `WIRE` rules, gives the opposite result.
 */
type ProtoPair = readonly [syntax: 2 | 3 | 2023, text: string, words: string, unlikeBuf?: string]

const item = 'message Item { optional <<int64|double>> n = 1; }'
const line = 'message Line { message Item { optional string s = 1; } }'
const retyped = 'shop.Item.n has changed its type'
const unused = 'buf also compares messages that no method uses'
const byName = 'a translator uses the names'
const withE = 'message A { optional E e = 1; }'

export const protoPairs: readonly ProtoPair[] = [
  [3, `${item} message A { ${line} Item item = 1; }`, retyped],
  [3, `${item} message A { ${line} map<string, Item> items = 1; }`, retyped],
  [3, `${item} message A { ${line} oneof one { Item item = 1; } }`, retyped],
  [3, `${item} message A { ${line} message B { Item item = 1; } B b = 1; }`, retyped],
  [3, `${item} message A { message B { message shop { message Item {} } } shop.Item item = 1; }`, retyped],
  [3, `${item} message A { Item Item = 1; }`, retyped],
  [3, `${item} message A { message Item {} .shop.Item item = 1; }`, retyped],
  [3, `${item} message A { message Item {} Item item = 1; }`, '', unused],
  [2, `${item} message A { extensions 5; } message B { ${line} extend A { optional Item item = 5; } }`, retyped],
  [
    2,
    `${item} message A { extensions 5; } message B { message C { message A {} } extend A { optional Item i = 5; } }`,
    retyped
  ],
  [2023, 'message A { A a = 1 <<|[features.message_encoding = DELIMITED]>>; }', 'changed its encoding'],
  [2023, '<<|option features.message_encoding = DELIMITED;>> message A { repeated A a = 1; }', 'changed its encoding'],
  [2023, '<<|option features.message_encoding = DELIMITED;>> message A { map<string, A> a = 1; int32 n = 2; }', ''],
  [2, 'message A { <<optional group G = 1 {}|message G {} optional G g = 1;>> }', 'changed its encoding'],
  [2, 'message A { optional int32 n = 1 [default = <<5|6>>]; }', 'changed its default from 5 to 6'],
  [2, 'message A { optional int32 n = 1 <<|[default = 0]>>; }', ''],
  [2, 'message A { optional int32 n = 1 [default = <<16|0x10>>]; }', ''],
  [
    2,
    'message A { optional int64 n = 1 [default = <<9007199254740992|9007199254740993>>]; }',
    '',
    'a gap: protobufjs rounds a default to 53 bits'
  ],
  [2, 'message A { optional double n = 1 [default = <<inf|-inf>>]; }', 'changed its default'],
  [2, 'message A { optional bool b = 1 <<|[default = true]>>; }', 'changed its default'],
  [2023, 'message A { bytes b = 1 [default = "<<ab|cd>>"]; }', 'changed its default'],
  [2, `${withE} enum E { <<X = 1; Y = 2;|Y = 2; X = 1;>> }`, 'changed its default from 1 to 2'],
  [2, 'message A { optional E e = 1 [default = X]; } enum E { <<X = 1; Y = 2;|Y = 2; X = 1;>> }', ''],
  [3, `${withE} enum E { Z = 0; <<X = 1; Y = 2;|Y = 2; X = 1;>> }`, ''],
  [3, `${withE} enum E { X = 0; <<|Y = 1;>> }`, ''],
  [2, `${withE} enum E { X = 0; <<|Y = 1;>> }`, 'the enum is closed', 'an old program would read the default'],
  [
    2023,
    'message A { E e = 1; } enum E { option features.enum_type = CLOSED; X = 0; <<|Y = 1;>> }',
    'is closed',
    'as above'
  ],
  [3, `${withE} enum E { X = 0; <<Y = 1;|reserved 1;>> }`, ''],
  [3, `${withE} enum E { X = 0; <<Y = 1;|>> }`, 'was removed'],
  [3, `${withE} enum E { <<X|Y>> = 0; }`, 'was renamed', byName],
  [3, 'message A { int32 <<dollars|cents>> = 1; }', 'was renamed', byName],
  [3, 'message A { <<int32|int64>> n = 1; }', 'changed its type', 'an old program would cut a large number'],
  [3, 'message A { <<|optional>> int32 n = 1; }', ''],
  [3, 'message A { <<|repeated>> int32 n = 1; }', 'is repeated'],
  [3, 'message A { repeated int32 n = 1 <<|[packed = false]>>; }', ''],
  [3, 'message A { <<int32 n = 1;|oneof o { int32 n = 1; }>> }', 'in the oneof'],
  [3, 'message A { <<int32 n = 1;|reserved 1;>> }', ''],
  [3, 'message A { <<reserved 1;|int32 n = 1;>> }', 'reserved number'],
  [3, 'message A { <<B|C>> b = 1; } message <<B|C>> {}', '', 'the name of a message is not on the wire'],
  [2, 'message A { <<|required int32 n = 1;>> }', 'required field'],
  [
    2023,
    'message A { <<|int32 n = 1 [features.field_presence = LEGACY_REQUIRED];>> }',
    'required field',
    'buf misses it'
  ]
]

/**
 * Writes the old and the new file of a pair as `shop.proto`, each in its own folder. For each file, returns the folder and the gRPC method
 * as the bundler loads it.
 */
export function loadProtoPair([syntax, text]: ProtoPair) {
  const parent = mkdtempSync(join(tmpdir(), 'instar-pair-'))
  onTestFinished(() => rmSync(parent, { recursive: true }))
  const head = `${syntax === 2023 ? 'edition = "' : 'syntax = "proto'}${syntax}"; package shop;`
  const load = (side: 1 | 2) => {
    const [folder, body] = [join(parent, `${side}`), text.replace(/<<(.*?)\|(.*?)>>/g, `$${side}`)]
    mkdirSync(folder)
    writeFileSync(join(folder, 'shop.proto'), `${head} ${body} service S { rpc M(A) returns (A); }`)
    const descriptors = JSON.stringify(loadProto(join(folder, 'shop.proto'), path => path).toJSON())
    return {
      folder,
      ...grpcMethods<{ M: GrpcMethod<'command', object, object> }>(descriptors, { M: '/shop.S/M' }).M.grpc
    }
  }
  return [load(1), load(2)] as const
}
