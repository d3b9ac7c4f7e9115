import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { isHttpCaller } from '@instar/formats'
import { serveEnvelopedCall } from '@instar/host'
import type { CallHeader } from '@instar/rpc'
import { command, defineClass, defineContract, flow, query, type ObjectContext } from '@instar/simulator-runtime'
import { createTestObject } from '@instar/simulator-runtime/testing'
import { onTestFinished } from 'vitest'
import * as z from 'zod'

const types = [z.tuple([]), z.unknown()] as const
const site = defineContract('Site', { look: query(...types), act: command(...types), work: flow(...types) })

/** Starts a host in this process. Its query `look`, its command `act` and its flow `work` all call `run`. */
export async function startWebClass(run: (ctx: ObjectContext) => unknown, headers = true) {
  class Site {
    constructor(readonly ctx: ObjectContext) {}
    look() {
      return run(this.ctx)
    }
    act() {
      return run(this.ctx)
    }
    work() {
      return run(this.ctx)
    }
  }
  const directory = await mkdtemp(join(tmpdir(), 'instar-web-'))
  const { host } = await createTestObject({ versions: [defineClass(site, Site, { headers })], directory })
  onTestFinished(() => host.close().then(() => rm(directory, { recursive: true })))
  function call({ caller = '', ...header }: CallHeader, body: Uint8Array): Promise<Uint8Array> {
    const request = { ...header, caller, revision: 1, args: body, signal: new AbortController().signal }
    return isHttpCaller(caller)
      ? serveEnvelopedCall(body, (args, http) => host.call({ ...request, args, http }))
      : host.call(request)
  }
  return { facades: host.describe(), call }
}
