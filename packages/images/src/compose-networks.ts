import type { ContainerDeclaration } from '@instar/formats'
import * as z from 'zod'

/** The settings of a service that are derived from its `networks` key. */
export interface ServiceNetworks extends Pick<ContainerDeclaration, 'networks' | 'internal'> {
  /** The host names that are valid in all networks of the service. */
  readonly aliases: readonly string[]
}

type Fields = Readonly<Record<string, unknown>>

const listedSchema = z.preprocess(
  value => (Array.isArray(value) ? Object.fromEntries(value.map(name => [String(name), null])) : value),
  z.record(z.string(), z.object({ aliases: z.array(z.string()).optional() }).nullable())
)
const flagSchema = z.union([z.boolean(), z.stringbool()]).nullish()

/**
 * Returns the networks of each service that has its own network namespace. If the networks isolate no service, the result omits them.
 * Declaring networks needs Instar 0.5.0, and omitting them lets the release run on older peers.
 *
 * @param services the keys of each service, without variables
 * @param declared the value of `internal` for each network of the file
 * @throws Error
 */
export function assignNetworks(
  services: ReadonlyMap<string, Fields>,
  declared: ReadonlyMap<string, unknown>
): Map<string, ServiceNetworks> {
  const all = [...services].flatMap(([name, { network_mode: mode, networks: given }]) => {
    const listed = Object.entries(listedSchema.parse(given ?? {}))
    if (mode !== undefined && listed.length > 0)
      throw new Error(`services.${name} has both \`network_mode\` and \`networks\`; remove one`)
    if (mode !== undefined && mode !== 'bridge') return []
    if (listed.length === 0) listed.push(['default', null])
    const networks = Object.fromEntries(listed.map(([network, keys]) => [network, keys?.aliases ?? []]))
    const flags = listed.map(([network]) => {
      if (network !== 'default' && !declared.has(network))
        throw new Error(`services.${name} uses the unknown network ${network}; declare it under \`networks\``)
      const flag = flagSchema.safeParse(declared.get(network))
      if (!flag.success) throw new Error(`networks.${network}.internal is not valid; write true or false`)
      return flag.data
    })
    return { name, networks, internal: flags.every(Boolean) || undefined }
  })
  const used = new Set(all.flatMap(each => Object.keys(each.networks)))
  const isOpen = all.every(each => Object.keys(each.networks).length === used.size && !each.internal)
  return new Map(
    all.map(({ name, ...own }) => [
      name,
      isOpen ? { aliases: Object.values(own.networks).flat() } : { ...own, aliases: [] }
    ])
  )
}
