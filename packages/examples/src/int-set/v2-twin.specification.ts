import { defineSpecification } from '@instar/simulator-runtime/check'
import upgrade from './v2-twin.js'
import { init } from './v2.specification.js'

/** Specifies the upgrade for the variants whose simulation objects must not refuse any call: twin, shadowed and interceptor. */
export default defineSpecification(upgrade, init)
