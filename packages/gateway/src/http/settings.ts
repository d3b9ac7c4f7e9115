import { InstarError } from '@instar/formats'
import * as z from 'zod'
import { parseListenAddress } from './listen-address.js'

/** The field `http` of `config.json`. */
export const httpSettingsSchema = z.strictObject({
  /** `host:port`, or only `port` for loopback. */
  address: z.string(),
  /** The version to use if a request does not name one. Default: the oldest served version. */
  version: z.int().min(1).optional(),
  /** The addresses of additional listeners, keyed by version. Each listener uses its key as the default version, instead of `version`. */
  versions: z.record(z.string().regex(/^[1-9]\d{0,6}$/), z.string()).optional(),
  /** The origins of the web pages that may call the service, such as `https://app.example.org`. */
  origins: z
    .array(
      z
        .string()
        .refine(isOrigin, 'an origin has a scheme, one host and no path or final slash, as in https://app.example.org')
    )
    .optional(),
  /** Whether callers on this machine need a token too. */
  requireToken: z.boolean().optional(),
  /** Whether all callers reach the service without a token. Instar's own paths stay protected. */
  public: z.boolean().optional()
})

/** The operator's settings for the HTTP listener. */
export type HttpSettings = z.infer<typeof httpSettingsSchema>

/** Checks that the peer can start a listener with these settings. @throws InstarError BadConfig */
export function assertValidHttpSettings(settings: HttpSettings): void {
  for (const address of [settings.address, ...Object.values(settings.versions ?? {})])
    parseListenAddress(address, 'http')
  if (settings.public === true && settings.requireToken === true)
    throw new InstarError(
      'BadConfig',
      '--http-public and the setting http.requireToken contradict each other: add --set http.public=false or --set http.requireToken=false.'
    )
}

function isOrigin(text: string): boolean {
  return URL.parse(text)?.origin === text && !text.includes('*')
}
