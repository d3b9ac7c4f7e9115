import { connect } from '@instar/client'
import { newRecordsContract, oldRecordsContract } from '../../fixtures/bench-records.js'
import { benchContract } from '../../fixtures/contract.js'
import type { EchoFunction } from '../../measurement/generate-load.js'
import type { RpcBenchTarget } from './target.js'

/**
 * Connects to an Instar peer and calls its object. Each call passes through all parts of Instar: client, peer,
 * host process, contract and class.
 */
export async function connectInstar({
  ticket,
  peer,
  method,
  version
}: Extract<RpcBenchTarget, { kind: 'instar' }>): Promise<EchoFunction> {
  const client = await connect({ ticket })
  if (method === 'record' && version === 1) {
    const records = client.object(oldRecordsContract, peer, { version })
    return async payload => (await records.echo({ id: 1, name: 'Ada Byron', payload })).payload
  }
  if (method === 'record') {
    const records = client.object(newRecordsContract, peer, { version })
    return async data => (await records.echo({ id: 1, given: 'Ada', family: 'Byron', data })).data
  }
  const object = client.object(benchContract, peer, { version })
  return method === 'echo' ? bytes => object.echo(bytes) : bytes => object.write(bytes)
}
