import { defineSpecification } from '@instar/check'
import upgrade from './v2-twin.ts'
import { colorSetSpecificationInit } from './v2.specification.ts'

/** Specifies the twin, shadowed and interceptor variants of the upgrade. Their simulation objects must not refuse any call. */
export default defineSpecification(upgrade, colorSetSpecificationInit)
