// Package recipes tests the recipes of docs/recipes.md, and the first example of docs/payments.md.
package recipes
