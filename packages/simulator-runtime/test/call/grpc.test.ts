import { once } from 'node:events'
import { createServer, type IncomingHttpHeaders, type ServerHttp2Stream } from 'node:http2'
import type { AddressInfo } from 'node:net'
import { buffer } from 'node:stream/consumers'
import protobuf from 'protobufjs'
import { expect, it, onTestFinished } from 'vitest'
import { ProgramClient } from '../../src/call/program-client.js'
import { grpcMethods, type GrpcMethod } from '../../src/contract/protobuf.js'
import { defineContract, GrpcFailed, translate } from '../../src/index.js'

function contractWith(fields: string) {
  const text = `syntax = "proto3"; service Notes { rpc Echo(Note) returns (Note); } message Note { ${fields} }`
  const descriptors = JSON.stringify(protobuf.parse(text).root.toJSON())
  return defineContract(
    'Notes',
    grpcMethods<{ Echo: GrpcMethod<'command', object, object> }>(descriptors, { Echo: '/Notes/Echo' })
  )
}

const v1 = contractWith('int64 id = 1;')

async function callWith(
  onCall: (stream: ServerHttp2Stream, headers: IncomingHttpHeaders) => void,
  answered: unknown[] = []
) {
  const server = createServer().on('stream', onCall).listen(0, '127.0.0.1')
  await once(server, 'listening')
  const client = new ProgramClient((server.address() as AddressInfo).port)
  onTestFinished(() => {
    client.close()
    server.close()
  })
  const http = {
    headers: { colour: 'red', 'grpc-encoding': 'gzip' },
    answered: (...args: unknown[]) => answered.push(args[2])
  }
  return client.callGrpc(
    '/Notes/Echo',
    v1.methods.Echo.grpc,
    { id: 2n ** 60n },
    { http, signal: AbortSignal.timeout(10_000), remainingMs: 9000 }
  )
}

it("a translator's call carries the caller's metadata and deadline, and brings the program's metadata back", async () => {
  const answered: unknown[] = []
  let seen: IncomingHttpHeaders = {}
  const echo = (stream: ServerHttp2Stream, headers: IncomingHttpHeaders): void => {
    seen = headers
    stream.respond({ 'content-type': 'application/grpc', first: '1' }, { waitForTrailers: true })
    stream.on('wantTrailers', () => stream.sendTrailers({ 'grpc-status': 0, last: '2' }))
    void buffer(stream.iterator({ destroyOnReturn: false })).then(body => stream.end(body))
  }
  expect(await callWith(echo, answered)).toEqual({ id: 2n ** 60n })
  expect([seen['colour'], seen['grpc-timeout'], seen['grpc-encoding']]).toEqual(['red', '9250m', undefined])
  expect(answered).toMatchObject([{ first: '1', 'instar-trailer-last': '2' }])
})

it("a translator gets the program's status as GrpcFailed", async () => {
  const trailers = { 'grpc-status': 13, 'grpc-message': 'th%C3%A9', 'grpc-status-details-bin': 'AA' }
  const thrown = await callWith(stream => stream.respond(trailers, { endStream: true })).catch(
    (error: unknown) => error
  )
  expect(thrown).toBeInstanceOf(GrpcFailed)
  expect(thrown).toMatchObject({
    code: 'INTERNAL',
    details: 'thé',
    status: 500,
    headers: { ...trailers, 'grpc-status': '13' }
  })
})

it('a dropped call may have run, and counts as an error of the program', async () => {
  await expect(callWith(stream => stream.session?.destroy())).rejects.toMatchObject({
    detail: { executed: 'unknown', http: { status: 502 } }
  })
})

it('a method without a translator reaches a further translator as that version would decode it', async () => {
  const v2 = contractWith('int64 id = 1; string text = 2;')
  const seen: unknown[] = []
  const delegate = { Echo: async (note: object) => ({ ...note, id: BigInt(seen.push(note)), text: 'new' }) }
  const past = new (translate(v1, v2, {}))({ delegate } as never)
  expect([await past.Echo({ id: 7n }), seen]).toEqual([{ id: 1n }, [{ id: 7n, text: '' }]])
})
