import type { ConfigValues } from '../definition/config.js'
import { ConfigResolver } from '../code/config-resolver.js'
import type { TestVersions } from './test-plans.js'

/**
 * Merges the `exampleConfig` of all versions, because all versions on a peer share one configuration. Later versions take priority.
 *
 * @throws TypeError if the validator of a version refuses the result
 */
export function mergeExampleConfigs(versions: TestVersions): ConfigValues {
  const classes = versions.map(each => (each.instar === 'class' ? each : each.to))
  const values = Object.fromEntries(classes.flatMap(each => Object.entries(each.exampleConfig ?? {})))
  const configs = new ConfigResolver(values)
  for (const [i, { contract, config }] of classes.entries()) {
    const problem = configs.validateFor({ className: contract.name, version: i + 1, config })
    if (problem !== undefined)
      throw new TypeError(`${problem}: put values for tests into the option \`exampleConfig\` of defineClass.`)
  }
  return values
}
