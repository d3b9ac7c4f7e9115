import { dirname, join } from 'node:path'
import * as grpc from '@grpc/grpc-js'
import { loadSync } from '@grpc/proto-loader'
import { onTestFinished } from 'vitest'
import { exampleModule } from '../fixtures/modules.js'

export const program = join(dirname(exampleModule('quotes/v1')), 'program')
const protos = [1, 2].map(version => loadSync(join(program, `v${version}.proto`), { longs: Number, defaults: true }))

/** Creates an external client with grpc-js. Its automatic retries are disabled. */
export function createGrpcCaller(url: string) {
  const client = new grpc.Client(new URL(url).host, grpc.credentials.createInsecure(), {
    'grpc.enable_retries': 0
  })
  onTestFinished(() => client.close())
  const start = (version: number, name: string) => {
    const [service = '', method = ''] = name.split('/')
    const { path, requestSerialize, responseDeserialize } = (
      protos[version - 1]![`shop.${service}`] as grpc.ServiceDefinition
    )[method]!
    const metadata = new grpc.Metadata()
    metadata.set('instar-version', `${version}`)
    return (request: object) =>
      client.makeServerStreamRequest(path, requestSerialize, responseDeserialize, request, metadata)
  }
  /** Returns the last message of a call, or its error. */
  const ask = (version: number, name: string, request = {}): Promise<unknown> =>
    start(
      version,
      name
    )(request)
      .toArray()
      .then(
        messages => messages.at(-1) as unknown,
        (error: unknown) => (error as Error).message
      )
  return { ask, count: (version: number) => start(version, 'Node/Count')({}) }
}
