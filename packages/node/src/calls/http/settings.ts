import { InstarError } from '@instar/core'
import * as z from 'zod'
import { parseListenAddress } from './listen-address.js'

/** The field `http` of `config.json`. */
export const httpSettingsSchema = z.strictObject({
  /** `host:port`, or only `port` for loopback. */
  address: z.string(),
  /** The version to use if a request does not name one. Default: the oldest served version. */
  version: z.int().min(1).optional(),
  /** The origins of the web pages that may call the service, such as `https://app.example.org`. */
  origins: z.array(z.string()).optional(),
  /** Whether callers on this machine need a token too. */
  requireToken: z.boolean().optional(),
  /** Whether all callers reach the service without a token. Instar's own paths stay protected. */
  public: z.boolean().optional()
})

/** The operator's settings for the HTTP listener. */
export type HttpSettings = z.infer<typeof httpSettingsSchema>

/** Returns the HTTP settings given at startup, or else the stored settings. `false` disables the listener. @throws InstarError BadConfig */
export function settleHttp(
  given: HttpSettings | false | undefined,
  stored: HttpSettings | undefined
): HttpSettings | undefined {
  const settings = given === false ? undefined : (given ?? stored)
  if (settings !== undefined) parseListenAddress(settings.address, 'http')
  if (settings?.public === true && settings.requireToken === true)
    throw new InstarError('BadConfig', '--http-public and --http-require-token contradict each other: give only one.')
  return settings
}
