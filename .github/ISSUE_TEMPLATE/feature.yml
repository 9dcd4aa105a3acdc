name: Feature request
description: The library lacks something that your service needs.
labels: [enhancement]
body:
  - type: textarea
    id: problem
    attributes:
      label: What do you need to do?
      description: Describe the situation in your service before you propose an API.
    validations:
      required: true
  - type: textarea
    id: workaround
    attributes:
      label: What do you do today, and why is that not enough?
  - type: textarea
    id: proposal
    attributes:
      label: What would you change?
