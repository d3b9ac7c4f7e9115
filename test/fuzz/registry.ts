// All functions that read bytes from a peer, a file or a person. The fuzzer tests each of them. If you write such a function, add it to
// this list. A test finds exported functions that are missing here.

import type { Decoder } from './decoder.js'
import { coreDecoders } from './decoders/core.js'
import { levelDecoders } from './decoders/level.js'
import { nodeDecoders } from './decoders/node.js'
import { rpcDecoders } from './decoders/rpc.js'
import { runtimeDecoders } from './decoders/runtime.js'
import { signerDecoders } from './decoders/signer.js'
import { createFuzzedNetwork } from './network.js'

export async function createAllDecoders(): Promise<readonly Decoder[]> {
  const network = await createFuzzedNetwork()
  return [
    ...coreDecoders(network),
    ...signerDecoders(network),
    ...rpcDecoders(network),
    ...(await nodeDecoders(network)),
    ...runtimeDecoders(),
    ...(await levelDecoders())
  ]
}
