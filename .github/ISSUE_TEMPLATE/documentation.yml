name: Documentation
description: A passage is wrong, missing or hard to understand.
labels: [documentation]
body:
  - type: input
    id: place
    attributes:
      label: Which page or package, and which section?
    validations:
      required: true
  - type: textarea
    id: problem
    attributes:
      label: What were you trying to do, and where did you get stuck?
    validations:
      required: true
