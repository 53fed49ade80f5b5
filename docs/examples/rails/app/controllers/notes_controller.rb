class NotesController < ActionController::API
  def index
    render json: Note.pluck(:text)
  end

  def create
    render json: Note.create!(params.permit(:text)), status: :created
  end
end
