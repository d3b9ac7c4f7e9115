import * as z from 'zod'
import { parseListenAddress } from '../control/listen-address.js'

/** The field `http` of `config.json`. */
export const httpSettingsSchema = z.strictObject({
  /** `host:port`, or only `port` for loopback. */
  address: z.string(),
  /** The version for requests that name none. Default: the oldest served version. */
  version: z.int().min(1).optional(),
  /** The origins of the web pages that may call, such as `https://app.example.org`. */
  origins: z.array(z.string()).optional(),
  /** Whether callers on this machine need a token too. */
  requireToken: z.boolean().optional()
})

/** The operator's settings for the HTTP listener. */
export type HttpSettings = z.infer<typeof httpSettingsSchema>

/** Chooses between the settings of this start and the stored ones. `false` means no listener. @throws InstarError BadConfig */
export function settleHttp(
  given: HttpSettings | false | undefined,
  stored: HttpSettings | undefined
): HttpSettings | undefined {
  const settings = given === false ? undefined : (given ?? stored)
  if (settings !== undefined) parseListenAddress(settings.address, 'http')
  return settings
}
