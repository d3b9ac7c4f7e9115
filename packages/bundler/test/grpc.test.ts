import { mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { defineClass, defineContract, defineProgram, defineUpgrade, translate } from '@instar/simulator-runtime'
import type { Contract, GrpcMethod } from '@instar/simulator-runtime'
import { grpcMethods } from '@instar/simulator-runtime/protobuf'
import protobuf from 'protobufjs'
import { describe, expect, it, onTestFinished } from 'vitest'
import { buildBundle } from '../src/build-bundle.js'
import { compareContracts, summarizeContract } from '../src/contract-facts.js'
import { inspectModule } from '../src/inspect-module.js'
import { extractModuleMetadata } from '../src/module-metadata.js'

const first = `syntax = "proto3"; package shop;
service Prices { rpc Get(Article) returns (Price); rpc Watch(Article) returns (stream Tick); }
message Article { string name = 1; repeated Article parts = 2; oneof key { uint32 id = 3; bytes code = 4; } }
message Price { double amount = 1; Unit unit = 2; map<string, sint64> by_shop = 3; reserved 8; }
message Tick { int32 count = 1; }
enum Unit { PIECE = 0; KILO = 1; }`

function contractOf(text: string) {
  const { root } = protobuf.parse(text, { keepCase: true })
  const { name: service, methodsArray } = root.nestedArray.flatMap(each =>
    (each as protobuf.Namespace).nestedArray.filter(inner => inner instanceof protobuf.Service)
  )[0]!
  const paths = Object.fromEntries(methodsArray.map(({ name }) => [name, `/shop.${service}/${name}`]))
  type Methods = Record<'Get' | 'Watch', GrpcMethod<'command', object, object>>
  return defineContract('Shop', grpcMethods<Methods>(JSON.stringify(root.toJSON()), paths as never))
}

const v1 = contractOf(first)
const changed = (from: string | RegExp, to: string) => contractOf(first.replace(from, to))
const programOf = <C extends Contract>(contract: C) => defineProgram(contract, { files: '.', run: ['x'] })
const upgradeTo = (v2: typeof v1, more: object = {}) =>
  extractModuleMetadata(defineUpgrade({ from: v1, to: programOf(v2), ...more }))
const passing = (v2: typeof v1) => ({ past: translate(v1, v2, {}), future: translate(v2, v1, {}) })

describe('the build', () => {
  it.for<[string, string, string]>([
    ['double amount', 'int64 amount', 'field shop.Price.amount has changed its type from double to int64'],
    ['amount = 1', 'amount = 7', 'field shop.Price.amount has changed its number from 1 to 7'],
    ['amount = 1', 'cents = 1', 'field shop.Price.amount was renamed to cents'],
    ['double amount = 1;', '', 'field shop.Price.amount was removed'],
    ['double amount', 'repeated double amount', 'field shop.Price.amount was a plain field and is repeated'],
    ['map<string', 'map<int32', 'shop.Price.by_shop was a map with string keys and is a map with int32 keys'],
    ['oneof key { uint32 id = 3;', 'uint32 id = 3; oneof key {', 'shop.Article.id was in the oneof key and is a plain'],
    ['reserved 8;', 'string note = 8;', 'field shop.Price.note has the reserved number 8'],
    ['enum Unit { PIECE = 0; KILO = 1; }', 'message Unit {}', 'type of the field shop.Price.unit is no enum any more'],
    ['KILO = 1;', '', 'value shop.Unit.KILO was removed'],
    ['repeated Article parts', 'repeated Price parts', 'field shop.Article.name has changed its type from string to'],
    ['returns (Price)', 'returns (stream Price)', 'its response is now a stream'],
    ['service Prices', 'service Quotes', 'method shop.Prices/Get was removed']
  ])('refuses "%s" → "%s" without a translator, and names the change', ([from, to, words]) => {
    const v2 = changed(from, to)
    expect(() => upgradeTo(v2)).toThrow(words)
    expect(() => upgradeTo(v2, passing(v2))).toThrow(words)
  })

  it.for<[string, string]>([
    ['double amount = 1;', 'double amount = 1; string note = 9;'],
    ['double amount = 1;', 'reserved 1;'],
    ['KILO = 1;', 'KILO = 1; TON = 2;']
  ])('passes a method on after "%s" → "%s", but takes that for no patch', ([from, to]) => {
    const v2 = changed(from, to)
    expect(upgradeTo(v2, passing(v2))).toMatchObject({ past: 'direct', future: 'direct' })
    expect(compareContracts(summarizeContract(v1), summarizeContract(v2)).difference).toMatch(/^in Get, the \w+ shop\./)
  })

  it('ignores the names of messages', () => {
    expect(upgradeTo(changed(/\bPrice\b/g, 'Cost')).compatible).toBe(true)
  })

  it('accepts a changed method that is translated or disallowed in each direction', () => {
    const v2 = changed('double amount', 'int64 amount')
    const past = translate(v1, v2, { Get: () => ({}) })
    expect(() => upgradeTo(v2, { ...passing(v2), past })).toThrow('Give `future` a translator for Get')
    const future = { implementation: translate(v2, v1, {}), disallow: { Get: 'no cents yet' } }
    expect(upgradeTo(v2, { past, future }).future).toBe('direct')
  })

  it('demands that a future simulation object covers a new method', () => {
    const v2 = changed('rpc Get', 'rpc Put(Price) returns (Price); rpc Get')
    expect(() => upgradeTo(v2, passing(v2))).toThrow('method shop.Prices/Put is new')
  })

  it('lets a changed stream only be disallowed', () => {
    const v2 = changed('int32 count', 'string count')
    expect(() => upgradeTo(v2)).toThrow(/shop\.Tick\.count .* add Watch to the `disallow` of `past`/)
    expect(() => translate(v1, v2, { Watch: () => ({}) })).toThrow('a stream cannot be translated')
    const past = { implementation: translate(v1, v2, {}), disallow: { Watch: 'its ticks have changed' } }
    expect(upgradeTo(v2, { past }).past).toBe('direct')
  })

  it('refuses gRPC methods without a gRPC endpoint', () => {
    const overHttp = defineProgram(v1, { files: '.', run: ['x'], endpoints: { port: { kind: 'http' } } })
    for (const definition of [overHttp, defineClass(v1, Object as never)])
      expect(() => extractModuleMetadata(definition)).toThrow('has the kind grpc')
  })
})

describe('a message', () => {
  const { request, response } = v1.methods.Get.grpc

  it('is a plain object with default values, bigints and the names of enums', () => {
    const price = { unit: 'KILO', by_shop: { here: -(2n ** 62n) - 1n } }
    expect(response.decode(response.encode(price))).toStrictEqual({ amount: 0, ...price })
  })

  it.for<[object, string]>([
    [{ id: 7.5 }, 'shop.Article.id has a value that does not fit its type uint32'],
    [{ id: -1 }, 'shop.Article.id has a value'],
    [{ parts: [{ name: 7 }] }, 'shop.Article.name has a value'],
    [{ parts: {} }, 'shop.Article.parts has a value'],
    [{ nmae: 'tea' }, 'shop.Article has no field nmae'],
    [{ id: 1, code: new Uint8Array() }, 'several fields of the oneof key']
  ])('is refused if it is %o', ([article, words]) => {
    expect(() => request.encode(article)).toThrow(words)
  })

  it.for([
    ['syntax = "proto2"', 'optional'],
    ['syntax = "proto3"', 'optional'],
    ['edition = "2023"', '']
  ])('gains no value for an optional field that is not set, with %s', ([syntax, label]) => {
    const { encode, decode } = contractOf(`${syntax}; package shop; service Prices { rpc Get(A) returns (A); }
      message A { ${label} int32 count = 1; ${label} A inner = 2; repeated A list = 3; map<string, A> named = 4; }`)
      .methods.Get.grpc.request
    const empty = { inner: {}, list: [{}, { count: 0 }], named: { one: {} } }
    expect(encode(decode(encode(empty)))).toEqual(encode(empty))
  })

  it('may have the further fields of another version if it is complete', () => {
    expect(request.decode(request.encode({ name: 'tea', parts: [], size: 1 }))).toEqual({ name: 'tea', parts: [] })
  })
})

describe('the module of a .proto file', () => {
  async function projectWith(files: Record<string, string>): Promise<string> {
    const root = await mkdtemp(join(tmpdir(), 'instar-proto-'))
    onTestFinished(() => rm(root, { recursive: true }))
    const main = `import { defineContract, defineProgram } from '@instar/simulator-runtime'
      import methods from './api/shop.proto.ts'
      export default defineProgram(defineContract('Shop', methods), { files: '.', run: ['x'] })`
    for (const [name, text] of Object.entries({ 'main.ts': main, ...files })) {
      await mkdir(dirname(join(root, 'project', name)), { recursive: true })
      await writeFile(join(root, 'project', name), text)
    }
    return join(root, 'project')
  }

  it('follows the file and its imports at each build, and loads in confinement', async () => {
    const imports = ['types/day.proto', 'google/api/annotations.proto', 'options/of/another/tool.proto']
    const proto = (
      type: string
    ) => `syntax = "proto3"; package shop; ${imports.map(each => `import "${each}";`).join('')}
      service Prices { rpc Get(Day) returns (Price) { option idempotency_level = NO_SIDE_EFFECTS; } }
      message Price { ${type} amount = 1; }`
    const day = `syntax = "proto3"; package shop; import "google/protobuf/timestamp.proto";
      message Day { google.protobuf.Timestamp at = 1; }`
    const project = await projectWith({ 'api/shop.proto': proto('double'), 'types/day.proto': day })
    const written = () => readFile(join(project, 'api/shop.proto.ts'), 'utf8')
    await buildBundle({ entry: join(project, 'main.ts') })
    expect(await written()).toContain('amount: number')
    await writeFile(join(project, 'api/shop.proto'), proto('int64'))
    await buildBundle({ entry: join(project, 'main.ts'), outDir: join(project, 'out') })
    expect(await written()).toMatch(/at: Timestamp \| null.*amount: bigint.*seconds: bigint/s)
    const facts = await inspectModule(join(project, 'out/files/main.mjs'))
    expect(facts.contract.methods).toMatchObject([
      { name: 'Prices_Get', kind: 'query', route: 'POST /shop.Prices/Get' }
    ])
    expect(facts.attempts).toBeUndefined()
  })

  it.for<[string, string]>([
    ['import "../../private.proto";', 'lies outside of the project'],
    ['import "gone.proto"; service S { rpc M(Gone) returns (Gone); }', 'Put gone.proto into its folder'],
    ['message {', 'shop.proto: illegal']
  ])('is not written for: %s', async ([text, words]) => {
    const project = await projectWith({ 'api/shop.proto': `syntax = "proto3"; ${text}`, '../private.proto': '' })
    await expect(buildBundle({ entry: join(project, 'main.ts') })).rejects.toThrow(words)
  })
})
