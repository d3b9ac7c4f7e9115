export const module = (name: string): URL => new URL(`./modules/${name}`, import.meta.url)
export const specifications = [module('tags.specification.mjs')]
